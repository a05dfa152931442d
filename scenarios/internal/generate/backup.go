package generate

import (
	"context"
	"encoding/json"

	"github.com/nats-io/nats.go"
)

// backup is the snapshot of a stream. Its exported fields are the request that restores it.
type backup struct {
	Config json.RawMessage `json:"config"`
	State  json.RawMessage `json:"state"`
	chunks [][]byte
}

func backupFeatures() []Feature {
	return []Feature{
		{Name: "snapshot", Doc: "clients take snapshots of streams"},
		{Name: "restore", Doc: "streams are deleted, and restored from a snapshot", Weight: 2},
	}
}

func backupOperations() []operation {
	return []operation{
		{name: "snapshot", feature: "snapshot", weight: 2,
			do: onStream(every, func(a *actor, ctx context.Context, s stream) { a.snapshot(ctx, s) })},
		{name: "restore", feature: "restore", weight: 1,
			do: onStream(stream.disposable, func(a *actor, ctx context.Context, s stream) {
				b, ok := a.snapshot(ctx, s)
				if !ok {
					return
				}
				if err := a.deleteStream(ctx, s.Name); err == nil {
					a.restore(ctx, s, b)
				}
			})},
	}
}

type snapshotRequest struct {
	To          string `json:"deliver_subject"`
	NoConsumers bool   `json:"no_consumers,omitempty"`
	ChunkSize   int    `json:"chunk_size,omitempty"`
	Check       bool   `json:"jsck,omitempty"`
}

func (a *actor) snapshot(ctx context.Context, s stream) (backup, bool) {
	return a.download(ctx, s.Name, snapshotRequest{"", a.oneIn(3), among(a, 0, 1024), a.oneIn(2)})
}

// download reports whether the backup is complete. The record does not have the chunks.
func (a *actor) download(ctx context.Context, name string, r snapshotRequest) (backup, bool) {
	sub, err := a.conn().SubscribeSync(a.conn().NewInbox())
	if err != nil {
		return backup{}, false
	}
	defer func() { _ = sub.Unsubscribe() }() // it fails only without a connection
	r.To = sub.Subject
	b, err := call[backup](ctx, a, "STREAM.SNAPSHOT."+name, encode(r))
	for err == nil {
		var m *nats.Msg
		if m, err = sub.NextMsg(answerWithin); err != nil {
			break
		}
		if len(m.Data) == 0 {
			status := m.Header.Get("Status")
			return b, status == "" || status == "204"
		}
		if b.chunks = append(b.chunks, m.Data); m.Reply != "" {
			err = m.Respond(nil)
		}
	}
	return b, false
}

// restore records its first request and its last one, whose answer is the result.
func (a *actor) restore(ctx context.Context, s stream, b backup) {
	upload, err := call[struct {
		To string `json:"deliver_subject"`
	}](ctx, a, "STREAM.RESTORE."+s.Name, encode(b))
	if err != nil {
		return
	}
	for _, chunk := range b.chunks {
		if m, err := a.conn().Request(upload.To, chunk, answerWithin); err != nil || len(m.Data) > 0 {
			return
		}
	}
	_, err = decode[struct{}](a.request(ctx, &nats.Msg{Subject: upload.To}))
	a.concludeCreation(ctx, s, err)
}
