package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/stats"
	"github.com/unibus/unibus/sut/cluster"
)

// This file measures the rows "backup" and "verify" of 'chaos bench --at-size', which compares the costs of membershipd
// with those of plain nats-server on a large stream. backup is called once for each of the two servers, on a cluster
// whose stream is already filled. verify runs last, on the file that membershipd has written.

// maxBackups caps the number of backup rounds, because each takes a minute at 20 GB.
const maxBackups = 3

func (t *sizeRun) backupFile() string { return filepath.Join(t.dir, "backup.tar") }

// verifyMemory describes the row "verify". Its baseline is the peak memory of the nats-server that sent the snapshot.
func (t *sizeRun) verifyMemory() Figure {
	return Figure{Name: "verify-memory", Size: t.storeSize(), Unit: "MB",
		Against: "nats-server that has sent the snapshot"}
}

// backup measures the median time to back up the large stream from its leader to a file. For nats-server, it also
// records the baseline of the "verify" row. membershipd's backup file is kept for verify.
func (t *sizeRun) backup(ctx context.Context, s *session) error {
	leader, _, err := s.largeStreamState(ctx)
	if err != nil {
		return err
	}
	seconds := make([]float64, min(t.Rounds, maxBackups))
	for round := range seconds {
		t.Note("backing up %s, %d of %d", t.storeSize(), round+1, len(seconds))
		took, err := t.backUpOnce(ctx, s, leader)
		if err != nil {
			return fmt.Errorf("back up: %w", err)
		}
		t.Note("backed up in %.1f s", took.Seconds())
		seconds[round] = took.Seconds()
	}
	// Aim is the highest acceptable ratio of membershipd to nats-server.
	t.record(Figure{Name: "backup", Size: t.storeSize(), Unit: "s", Aim: 1.2,
		Against: "nats-server's snapshot into a file"}, s.kind(), stats.SpreadOf(seconds).Median)
	if s.kind().Server().HasControlAPI() { // membershipd
		return nil
	}
	used, err := usageOfNode(ctx, s.cluster.Nodes()[leader])
	if err == nil && t.wants("verify") {
		t.record(t.verifyMemory(), s.kind(), used.peakMB)
	}
	return errors.Join(err, os.Remove(t.backupFile()))
}

func (t *sizeRun) backUpOnce(ctx context.Context, s *session, nodeIndex int) (_ time.Duration, err error) {
	if err := os.RemoveAll(t.backupFile()); err != nil {
		return 0, err
	}
	began := time.Now()
	if s.kind().Server().HasControlAPI() { // membershipd
		_, err = t.runAdminCommand(ctx, s, s.cluster.Nodes()[nodeIndex],
			"backup", t.backupFile(), "--stream", largeStream)
	} else {
		err = saveSnapshot(ctx, s.conns[nodeIndex], t.backupFile())
	}
	return time.Since(began), err
}

// verify measures the peak memory of 'membershipd backup verify', and removes the backup file.
func (t *sizeRun) verify(ctx context.Context) error {
	if t.wants("verify") {
		t.Note("verifying the backup")
		used, err := t.runCommand(ctx, t.Membershipd, "backup", "verify", t.backupFile())
		if err != nil {
			return err
		}
		t.record(t.verifyMemory(), cluster.Membershipd, used.peakMB)
	}
	return os.RemoveAll(t.backupFile())
}

// saveSnapshot is the baseline for a backup. It writes a snapshot of the large stream to path and syncs the file,
// without verifying anything.
func saveSnapshot(ctx context.Context, nc *nats.Conn, path string) error {
	chunks, err := nc.SubscribeSync(nc.NewInbox())
	if err != nil {
		return err
	}
	defer chunks.Unsubscribe() //nolint:errcheck // the connection outlives it
	reply, err := nc.Request("$JS.API.STREAM.SNAPSHOT."+largeStream,
		fmt.Appendf(nil, `{"deliver_subject":%q}`, chunks.Subject), answerIn)
	if err != nil {
		return err
	}
	var answer struct{ Error *jetstream.APIError }
	if json.Unmarshal(reply.Data, &answer) != nil || answer.Error != nil {
		return fmt.Errorf("nats-server refused the snapshot: %s", reply.Data)
	}
	file, err := os.Create(path)
	if err != nil {
		return err
	}
	return errors.Join(copyChunks(ctx, file, chunks), file.Sync(), file.Close())
}

// copyChunks writes the chunks of a snapshot to w, up to the empty message that ends the snapshot. It replies to
// each chunk that asks for it, which is the server's flow control.
func copyChunks(ctx context.Context, w io.Writer, chunks *nats.Subscription) error {
	for ctx.Err() == nil {
		m, err := chunks.NextMsg(answerIn)
		if err != nil {
			return err
		}
		if code := m.Header.Get("Status"); code != "" && code != "204" { // 204 marks the normal end
			return fmt.Errorf("nats-server ended the snapshot: %s", m.Header.Get("Description"))
		}
		if _, err := w.Write(m.Data); err != nil || len(m.Data) == 0 {
			return err
		}
		if err := m.Respond(nil); err != nil && !errors.Is(err, nats.ErrMsgNoReply) {
			return err
		}
	}
	return ctx.Err()
}
