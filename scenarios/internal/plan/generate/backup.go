package generate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/base/await"
)

// This file takes stream snapshots and restores them, for random operations and for script steps.
//
// A snapshot arrives in chunks on a subject that the client chooses, and ends with an empty message. A restore sends
// the chunks back as requests to a subject that the server chooses, and also ends with an empty message. Both are
// performed by an actor, a test client that records its requests in the run's history for the checkers.

// backup is a stream snapshot. Its exported fields form the body of the STREAM.RESTORE request.
type backup struct {
	Config json.RawMessage `json:"config"`
	State  json.RawMessage `json:"state"`
	chunks [][]byte
}

// backupFeatures returns the features that a random run can enable to get the backupOperations.
func backupFeatures() []Feature {
	return []Feature{
		{Name: "snapshot", Doc: "clients take snapshots of streams"},
		{Name: "restore", Doc: "streams are deleted, and restored from a snapshot", Weight: 2},
	}
}

// backupOperations returns the operations that actors pick at random, in proportion to their weights.
func backupOperations() []operation {
	return []operation{
		{name: "snapshot", feature: "snapshot", weight: 2,
			do: onRandomStream(everyStream, func(a *actor, ctx context.Context, s stream) { a.snapshot(ctx, s) })},
		{name: "restore", feature: "restore", weight: 1,
			do: onRandomStream(stream.deletable, func(a *actor, ctx context.Context, s stream) {
				b, ok := a.snapshot(ctx, s)
				if !ok {
					return
				}
				if err := a.deleteStream(ctx, s.Name); err == nil {
					// The checkers allow an interrupted restore, so neither retry a chunk nor report an error.
					const noRouteWait = 0
					_ = a.restore(ctx, s, b, noRouteWait)
				}
			})},
	}
}

type snapshotRequest struct {
	To          string `json:"deliver_subject"`
	NoConsumers bool   `json:"no_consumers,omitempty"`
	ChunkSize   int    `json:"chunk_size,omitempty"`
	Check       bool   `json:"jsck,omitempty"` // verify the messages' checksums first
}

// snapshot downloads a snapshot of s with random options, and reports whether it is complete.
func (a *actor) snapshot(ctx context.Context, s stream) (backup, bool) {
	r := snapshotRequest{NoConsumers: a.oneIn(3), ChunkSize: oneOf(a, 0, 1024), Check: a.oneIn(2)}
	b, err := a.download(ctx, s.Name, r)
	return b, err == nil
}

// download takes a snapshot of a stream, and returns an error unless it is complete. The request is recorded in the
// history, but the chunks are not.
func (a *actor) download(ctx context.Context, name string, r snapshotRequest) (backup, error) {
	sub, err := a.conn().SubscribeSync(a.conn().NewInbox())
	if err != nil {
		return backup{}, err
	}
	defer func() { _ = sub.Unsubscribe() }() // it fails only without a connection
	r.To = sub.Subject
	b, err := call[backup](ctx, a, "STREAM.SNAPSHOT."+name, encode(r))
	if err != nil {
		return b, err
	}
	for err == nil {
		var m *nats.Msg
		if m, err = sub.NextMsg(a.answerTimeout()); err != nil {
			break
		}
		if len(m.Data) == 0 {
			// The server's streamSnapshot ends a complete snapshot with status 204.
			if status := m.Header.Get("Status"); status != "" && status != "204" {
				return b, fmt.Errorf("the server ended the download with status %s %s", status, m.Header.Get("Description"))
			}
			return b, nil
		}
		b.chunks = append(b.chunks, m.Data)
		if m.Reply != "" { // the server's flow control
			err = m.Respond(nil)
		}
	}
	return b, fmt.Errorf("the download broke off after %d chunks: %w", len(b.chunks), err)
}

// restore returns an error unless the server confirms the restored stream. It records its first request and its last
// request, whose answer is the result. See [actor.uploadChunk] for routeWait.
func (a *actor) restore(ctx context.Context, s stream, b backup, routeWait time.Duration) error {
	upload, err := call[struct {
		To string `json:"deliver_subject"`
	}](ctx, a, "STREAM.RESTORE."+s.Name, encode(b))
	if err != nil {
		return err
	}
	for i, chunk := range b.chunks {
		if err := a.uploadChunk(ctx, upload.To, chunk, routeWait); err != nil {
			return fmt.Errorf("the server did not take chunk %d of %d: %w", i+1, len(b.chunks), err)
		}
		routeWait = 0 // from now on, "no responders" means that the server has given up the restore
	}
	// An empty message ends the upload, and its reply is the result of the restore.
	_, err = decode[struct{}](a.request(ctx, &nats.Msg{Subject: upload.To}))
	a.afterCreate(ctx, s, err)
	return err
}

// uploadChunk sends one chunk of a restore.
//
// The node that restores the stream names the upload subject in its answer, which can reach the client before the
// client's node has learned of the subscription. That node then answers "no responders" and drops the chunk, so
// sending the chunk again for up to routeWait cannot deliver it twice.
func (a *actor) uploadChunk(ctx context.Context, subject string, chunk []byte, routeWait time.Duration) error {
	const pause = 20 * time.Millisecond
	for deadline := time.Now().Add(routeWait); ; {
		m, err := a.conn().Request(subject, chunk, a.answerTimeout())
		if errors.Is(err, nats.ErrNoResponders) && time.Now().Before(deadline) && await.Sleep(ctx, pause) {
			a.env.Recorder.Event(history.Event{Kind: "note", Name: "the upload subject had no responders", Detail: subject})
			continue
		}
		if err == nil && len(m.Data) > 0 {
			return fmt.Errorf("it answered %.200s", m.Data) // the server accepts a chunk with an empty reply
		}
		return err
	}
}
