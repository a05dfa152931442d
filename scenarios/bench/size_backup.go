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

// maxBackups limits the rounds: at 20 GB each takes a minute.
const maxBackups = 3

func (t *trial) backupFile() string { return filepath.Join(t.dir, "backup.tar") }

func (t *trial) verifyMemory() Figure {
	return Figure{Name: "verify-memory", Size: t.storeSize(), Unit: "MB",
		Against: "nats-server that has sent the snapshot"}
}

// backup measures the median time to copy the large stream from its leader into a file.
func (t *trial) backup(ctx context.Context, s *session) error {
	leader, _, err := s.large(ctx)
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
	t.record(Figure{Name: "backup", Size: t.storeSize(), Unit: "s", Aim: 1.2,
		Against: "nats-server's snapshot into a file"}, s.kind(), stats.SpreadOf(seconds).Median)
	if s.kind().Server().HasControlAPI() {
		return nil
	}
	used, err := usageOfNode(ctx, s.cluster.Nodes()[leader])
	if err == nil && t.wants("verify") {
		t.record(t.verifyMemory(), s.kind(), used.peakMB)
	}
	return errors.Join(err, os.Remove(t.backupFile()))
}

func (t *trial) backUpOnce(ctx context.Context, s *session, node int) (_ time.Duration, err error) {
	if err := os.RemoveAll(t.backupFile()); err != nil {
		return 0, err
	}
	began := time.Now()
	if s.kind().Server().HasControlAPI() {
		_, err = t.administer(ctx, s, s.cluster.Nodes()[node], "backup", t.backupFile(), "--stream", largeStream)
	} else {
		err = saveSnapshot(ctx, s.conns[node], t.backupFile())
	}
	return time.Since(began), err
}

// verify measures the peak memory of "backup verify", and removes the backup.
func (t *trial) verify(ctx context.Context) error {
	if t.wants("verify") {
		t.Note("verifying the backup")
		used, err := t.command(ctx, t.Membershipd, "backup", "verify", t.backupFile())
		if err != nil {
			return err
		}
		t.record(t.verifyMemory(), cluster.Membershipd, used.peakMB)
	}
	return os.RemoveAll(t.backupFile())
}

// saveSnapshot is the least that a backup must do: it syncs a snapshot to a file, and checks nothing.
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

func copyChunks(ctx context.Context, to io.Writer, chunks *nats.Subscription) error {
	for ctx.Err() == nil {
		m, err := chunks.NextMsg(answerIn)
		if err != nil {
			return err
		}
		if code := m.Header.Get("Status"); code != "" && code != "204" {
			return fmt.Errorf("nats-server ended the snapshot: %s", m.Header.Get("Description"))
		}
		if _, err := to.Write(m.Data); err != nil || len(m.Data) == 0 {
			return err
		}
		if err := m.Respond(nil); err != nil && !errors.Is(err, nats.ErrMsgNoReply) {
			return err
		}
	}
	return ctx.Err()
}
