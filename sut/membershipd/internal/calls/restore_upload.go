package calls

import (
	"context"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file keeps the upload of a backup fast, and keeps it from timing out (workaround RestoreCommit).
//
// nats-server stores a backup message by message. With --sync always, it syncs after each message and each gap of a
// stream with one replica, and several times for each consumer of any stream. These syncs protect nothing, because a
// crash deletes a stream that has a restore marker (restore.go). So they are suspended until commitRestore, which
// syncs every file once before it removes the marker. No client can publish in between, because commitRestore runs
// before the stream gets a leader.
//
// The server also aborts a restore if it needs more than five seconds for one chunk of the upload. Chunks are
// compressed, so one chunk can hold millions of messages. The timeout therefore restarts whenever the stream has grown.

const (
	// uploadStartPoll is the polling interval until the first chunk has created the stream. No event announces that.
	// Until the next poll, the server syncs as usual, which is slow but safe.
	uploadStartPoll = time.Millisecond
	// uploadProgressPoll is the polling interval during the rest of the upload.
	uploadProgressPoll = 250 * time.Millisecond
)

// superviseUpload runs from the start of a restore until the restore has succeeded or failed.
func (g *Guard) superviseUpload(name streamName) {
	upload, replica, ok := g.awaitFirstChunk(name)
	if !ok {
		return
	}
	store := replica.Store()
	if store == nil {
		return
	}
	suspended := replica.SuspendSyncs()

	var before, now server.StreamState
	for !upload.Ended() {
		store.FastState(&now)
		if now.LastSeq != before.LastSeq || now.Consumers != before.Consumers {
			upload.KeepAlive()
		}
		before = now
		await.Sleep(context.Background(), uploadProgressPoll)
	}
	// A failed restore keeps its marker, but its stream may stay and must then sync as any other.
	if suspended && !replica.Closed() && replica.Blocks().SyncsSuspended() {
		if err := seam.SyncFiles(store); err != nil { // the store accepts no more writes
			g.log.Warn("cannot sync the stream of a failed restore", "account", name.Account, "stream", name.Stream,
				"error", err)
		}
	}
}

// awaitFirstChunk waits until a restore has created its stream. It returns false if the restore ends first.
func (g *Guard) awaitFirstChunk(name streamName) (upload seam.Upload, replica seam.Machine, ok bool) {
	// The timeout is for a restore that ends before the first poll.
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	await.Until(ctx, uploadStartPoll, func() bool {
		upload, ok = seam.FindUpload(g.srv, name.Account, name.Stream)
		return ok
	})
	if !ok {
		return upload, replica, false
	}
	await.Until(context.Background(), uploadStartPoll, func() bool {
		replica, ok = seam.FindStream(g.srv, name.Account, name.Stream)
		return ok || upload.Ended()
	})
	return upload, replica, ok
}
