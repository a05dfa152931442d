package calls

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/durable"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// marksDir, in the folder of an account, has a file for each stream that this node is receiving. Every release
// of the server deletes it at its start, so no mark outlives a rollback.
const marksDir = "__snapshots__/unfinished"

// beginRestore marks a stream before the server writes the first part of a backup into it.
func (g *Guard) beginRestore(name streamName) {
	g.set.Count(workaround.RestoreCommit)
	if g.hasFiles(name) {
		return // they are not of this restore
	}
	mark := filepath.Join(g.srv.StoreDir(), name.Account, marksDir, name.Stream)
	if err := durable.Create(mark, nil); err != nil && !errors.Is(err, fs.ErrExist) {
		g.log.Warn("cannot mark a restore as unfinished", "account", name.Account, "stream", name.Stream, "error", err)
	}
	g.marks.Store(name, mark)
}

// nodeOf returns this server's member of a stream's Raft group, or nil. The stream need not exist.
func (g *Guard) nodeOf(name streamName) (node server.RaftNode) {
	if js := g.assignments(); js != nil {
		js.With(name.Account, name.Stream, func(a seam.Assignment) { node = a.Node() })
	}
	return node
}

// completeRestore secures a backup that so far only this node has.
func (g *Guard) completeRestore(name streamName) {
	g.endRestore(name)
	s := g.watch(name)
	if s == nil || !s.opened.Load() {
		return
	}
	node := g.nodeOf(name)
	g.answerOnceDurable(name, s, node)
	// Followers get the consumers one by one, and an interest stream keeps only what those so far need.
	s.ledgers.SortByAckFloor()
	if node == nil || s.blocks == nil {
		return
	}
	// After a crash the server cuts the store back to its Raft snapshot, and the log lacks these messages.
	if err := node.InstallSnapshot(s.replica.State(), true); err != nil {
		g.log.Warn("a crash would empty a restored stream until its followers have it", "account", name.Account,
			"stream", name.Stream, "error", err)
	}
}

// withhold takes the answer that ends a restore. The answers to a creation come from the system account.
func (g *Guard) withhold(answer seam.Answer) bool {
	var info struct{ Config struct{ Name string } }
	_ = json.Unmarshal([]byte(answer.Body), &info) // without a name it is of no restore
	send, restored := g.unanswered.LoadAndDelete(streamName{answer.Account.Name, info.Config.Name})
	if restored {
		go send.(func(seam.Answer))(answer)
	}
	return restored
}

// endStaleRetry ends the calling goroutine of the server, unless a restored consumer still waits here for its
// assignment. The server asks for one again if there is none five seconds after the restore. That would bring back a
// deleted consumer, even in a later stream of the same name.
func (g *Guard) endStaleRetry(e seam.Event) {
	name, consumer := nameOf(e), e.Consumer
	_, nextRestore := g.marks.Load(name)
	if s := g.watch(name); s == nil || nextRestore || !s.replica.Unassigned(consumer) {
		g.log.Info("a restored consumer has been deleted, and is not assigned again", "account", name.Account,
			"stream", name.Stream, "consumer", consumer)
		g.set.Count(workaround.RestoredConsumer)
		e.Abort()
	}
}

// endRestore removes the mark of a stream that is complete, or that a client has created in its place.
func (g *Guard) endRestore(name streamName) {
	mark, marked := g.marks.Load(name)
	s := g.watch(name)
	if !marked || s == nil || !s.opened.Load() {
		return
	}
	if err := s.store.FlushAllPending(); err != nil {
		return // the mark stays until the stream is on disk
	}
	if err := os.Remove(mark.(string)); !errors.Is(err, fs.ErrNotExist) {
		g.failOn(errors.Join(err, durable.SyncDir(filepath.Dir(mark.(string)))))
	}
	g.marks.Delete(name)
}

// DropUnfinished deletes what interrupted restores have written. Call it before anything reads the store.
func DropUnfinished(dataDir, account string, log *slog.Logger) error {
	dir := filepath.Join(dataDir, server.JetStreamStoreDir, account)
	marks, _ := os.ReadDir(filepath.Join(dir, marksDir)) // it seldom exists
	for _, mark := range marks {
		log.Warn("a restore did not finish, and its messages are dropped", "account", account, "stream", mark.Name())
		streams := filepath.Join(dir, "streams")
		if err := errors.Join(os.RemoveAll(filepath.Join(streams, mark.Name())), durable.MkdirAll(streams),
			durable.SyncDir(streams)); err != nil {
			return err
		}
	}
	if len(marks) == 0 {
		return nil
	}
	return errors.Join(os.RemoveAll(filepath.Join(dir, filepath.Dir(marksDir))), durable.SyncDir(dir))
}
