package calls

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file makes a stream restore atomic across a crash of the receiving node (workaround RestoreCommit).
//
// nats-server writes the backup directly into the stream's directory, so a crash would leave a stream
// with part of the backup. To prevent that, a marker file is created before the first write and
// removed once the stream is complete and synced. At startup, DropUnfinishedRestores deletes every stream
// that still has a marker. Until then the stream needs no syncs, so restore_upload.go turns them off.
// restore_confirm.go delays the response to the client until the other replicas have the data too.
//
// markRestore, completeRestore, unmarkRestore and abortStaleRetry are hooks (hooks.go), for which the server's
// goroutine waits.

// restoreMarkerDir is relative to an account's directory, and holds a marker file for each stream that
// this node is restoring. Every nats-server release deletes __snapshots__ at startup, so no stale
// marker survives a rollback to a release that does not know about markers.
const restoreMarkerDir = "__snapshots__/unfinished"

// markRestore creates the marker for a stream before the server writes the first part of a backup.
func (g *Guard) markRestore(name streamName) {
	g.workarounds.Count(workaround.RestoreCommit)
	uploadEnded := g.pendingRestores.begin(name)
	g.liftMaxAge(name)
	if g.hasFiles(name) {
		uploadEnded()
		return // the files predate this restore, and must not be deleted with it
	}
	marker := filepath.Join(g.srv.StoreDir(), name.Account, restoreMarkerDir, name.Stream)
	if err := durable.Create(marker, nil); err != nil && !errors.Is(err, fs.ErrExist) {
		g.log.Warn("cannot mark a restore as unfinished", "account", name.Account, "stream", name.Stream, "error", err)
	}
	g.restoreMarkers.Store(name, marker)
	go func() {
		defer uploadEnded()
		g.superviseUpload(name)
	}()
}

// raftNodeOf returns the local Raft node of a stream's assignment, or nil. The stream itself need not exist yet.
func (g *Guard) raftNodeOf(name streamName) (node server.RaftNode) {
	if js := g.assignments(); js != nil {
		js.WithAssignment(name.Account, name.Stream, func(a seam.Assignment) { node = a.Node() })
	}
	return node
}

// completeRestore runs when this node has received the whole backup, just before the server responds
// to the client.
func (g *Guard) completeRestore(name streamName) {
	s := g.openedStream(name)
	if s == nil { // there is no local replica, or its store is not available
		return
	}
	node := g.raftNodeOf(name)
	err := g.restoreMaxAge(name, s)
	if err == nil && node == nil {
		err = s.saveConsumers()
	}
	if err == nil {
		err = g.commitRestore(name, s)
	}
	g.respondOnceDurable(name, s, node, err)
	// Followers get the consumers one at a time, and an interest stream keeps only the messages that
	// its consumers so far need. So the consumers are assigned in order of their ack floors.
	s.ledgers.SortByAckFloor()
	if inMemory := s.blocks == nil; node == nil || inMemory {
		return
	}
	// After a crash the server truncates the store to its last Raft snapshot and replays the log. The
	// restored messages are not in the log, so a snapshot must cover them.
	const force = true
	if err := node.InstallSnapshot(s.replica.State(), force); err != nil {
		g.log.Warn("cannot snapshot a restored stream; a crash would empty it until its followers have caught up",
			"account", name.Account, "stream", name.Stream, "error", err)
	}
}

// withholdRestoreResponse takes over the response that ends a restore, and reports whether answer is
// one. The response to a stream creation has the same type, but is sent from the system account, and
// so does not match.
func (g *Guard) withholdRestoreResponse(answer seam.APIResponse) bool {
	var info struct{ Config struct{ Name string } }
	_ = json.Unmarshal([]byte(answer.Body), &info) // after an error the name is empty, and matches no restore
	name := streamName{answer.Account.Name, info.Config.Name}
	send, isRestore := g.restoreResponders.LoadAndDelete(name)
	if isRestore {
		answer.Body = g.withLiftedMaxAge(name, answer.Body)
		go send.(func(seam.APIResponse))(answer)
	}
	return isRestore
}

// abortStaleRetry keeps a deleted consumer from coming back (workaround RestoredConsumer). Five
// seconds after a restore, the server (requestConsumerAssignment) proposes again each restored consumer that has no
// assignment in the meta group. That includes a consumer that a client has deleted since, even if the stream was
// replaced too. So abortStaleRetry ends the server's goroutine, unless the consumer really is still waiting for its
// assignment.
func (g *Guard) abortStaleRetry(e seam.Event) {
	name, consumer := nameOf(e), e.Consumer
	_, nextRestore := g.restoreMarkers.Load(name) // the stream is being restored again
	if s := g.streamFor(name); s == nil || nextRestore || !s.replica.Unassigned(consumer) {
		g.log.Info("a restored consumer has been deleted, and is not assigned again", "account", name.Account,
			"stream", name.Stream, "consumer", consumer)
		g.workarounds.Count(workaround.RestoredConsumer)
		e.Abort()
	}
}

// unmarkRestore commits a stream that has a restore marker although it is no longer being restored, for example
// because a client has created a stream of that name instead.
func (g *Guard) unmarkRestore(name streamName) {
	if _, marked := g.restoreMarkers.Load(name); !marked {
		return
	}
	if s := g.openedStream(name); s != nil {
		_ = g.commitRestore(name, s) // a disk error stops the node
	}
}

// commitRestore makes a stream survive a crash: it turns the store's syncs on again, syncs the stream's files, and
// removes the restore marker if there is one. A disk error stops the node, because a marker that stays would delete the
// stream at the next startup, with all that clients have written to it since.
func (g *Guard) commitRestore(name streamName, s *stream) error {
	marker, marked := g.restoreMarkers.Load(name)
	err := seam.SyncFiles(s.store)
	if s.replica.Closed() { // by now, the marker may belong to the next restore
		return errStopped
	}
	if err == nil && marked {
		err = removeMarker(marker.(string))
	}
	if err != nil {
		err = fmt.Errorf("cannot sync the restored stream %s: %w", name.Stream, err)
		g.failOn(err)
		return err
	}
	if marked {
		g.restoreMarkers.Delete(name)
	}
	return nil
}

// removeMarker syncs the directory even if the marker is gone, because a concurrent call may not have done so yet.
func removeMarker(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := durable.SyncDir(filepath.Dir(path)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// DropUnfinishedRestores deletes the streams of an account whose restore was interrupted. Call it before
// anything reads the store.
func DropUnfinishedRestores(dataDir, account string, log *slog.Logger) error {
	dir := filepath.Join(dataDir, server.JetStreamStoreDir, account)
	markers, _ := os.ReadDir(filepath.Join(dir, restoreMarkerDir)) // the directory usually does not exist
	for _, marker := range markers {
		log.Warn("a restore did not finish, and its messages are dropped", "account", account, "stream", marker.Name())
		streamsDir := filepath.Join(dir, "streams")
		// The deletion must be on disk before the marker goes. MkdirAll ensures that there is a directory to sync.
		if err := errors.Join(os.RemoveAll(filepath.Join(streamsDir, marker.Name())), durable.MkdirAll(streamsDir),
			durable.SyncDir(streamsDir)); err != nil {
			return err
		}
	}
	if len(markers) == 0 {
		return nil
	}
	// Remove all of __snapshots__, as the server is about to do anyway.
	return errors.Join(os.RemoveAll(filepath.Join(dir, filepath.Dir(restoreMarkerDir))), durable.SyncDir(dir))
}
