package replay

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/internal/mark"
	"github.com/unibus/unibus/sut/internal/synctrace"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/store"
)

// A tracedStream is an empty stream on a server that syncs each write.
type tracedStream struct {
	*testing.T
	seam.Machine

	root     string
	recorder *recorder
}

func newTracedStream(t *testing.T) tracedStream {
	s := tracedStream{T: t, root: t.TempDir()}
	options := servertest.Standalone(s.root)
	options.SyncAlways = true
	srv := servertest.Start(t, options)
	_, err := servertest.Connect(t, srv).Request("$JS.API.STREAM.CREATE.S", []byte(`{"name":"S"}`), servertest.WaitTimeout)
	s.check(err)
	s.Machine, _ = seam.FindStream(srv, "$G", "S")
	s.recorder, err = newRecorder(s.Store(), nil, s.check)
	s.check(err)
	return s
}

func (s tracedStream) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// publish stores a message, and returns its time.
func (s tracedStream) publish() int64 {
	_, at, err := s.Store().StoreMsg("S", nil, nil, 0)
	s.check(err)
	return at
}

func (s tracedStream) record(do func() error) synctrace.Trace {
	s.Helper()
	return synctrace.Record(s.T, s.root, do)
}

func TestMarksAndPositionsAreSynced(t *testing.T) {
	synctrace.Test(t, func(t *testing.T) {
		s := newTracedStream(t)
		s.publish()
		s.record(s.recorder.flush).WantOrder("write */mark.db", "sync */mark.db")
		s.record(s.recorder.clearMark).WantOrder("write */mark.db", "sync */mark.db") // the mark moves back

		var group *seam.GroupCommit
		servertest.WaitUntil(t, "a group commit begins", func() bool {
			group = s.recorder.appender.BeginGroupCommit()
			return group != nil
		})
		s.publish()
		s.record(func() error { return s.recorder.writeMark(mark.Mark{FirstSeq: 2}, withoutSync) }).
			WantOrder("write */1.blk", "sync */1.blk", "write */mark.db")
		s.publish()
		s.record(group.Commit).WantOrder("write */1.blk", "sync */1.blk")

		p := &sourcePositions{store: s.Store(), appender: s.recorder.appender, warn: s.check, unsynced: true, removedSeq: 1}
		s.recorder.sources = p
		s.record(func() error {
			err := p.write(savedPositions{})
			s.recorder.flushIfIdle()
			return err
		}).WantOrder("write */"+positionsFile, "sync */"+positionsFile, "sync */streams/S")
	})
}

func TestRemovalsOfBlocksAreSynced(t *testing.T) {
	synctrace.Test(t, func(t *testing.T) {
		s := newTracedStream(t)
		s.publish()
		s.record(func() error {
			_, err := s.recorder.emptiedBlocks.FinishPurge(true)
			return err
		}).WantOrder("sync */1.blk", "sync */S/msgs")
	})
}

// A snapshot replaces the log entries that could restore the store's messages.
func TestAStoreIsSyncedBeforeItsSnapshot(t *testing.T) {
	synctrace.Test(t, func(t *testing.T) {
		s := newTracedStream(t)
		log := store.Stream{Name: "S-R3F", Dir: filepath.Join(s.root, "log")}
		s.check(os.MkdirAll(filepath.Join(log.Dir, "snapshots"), 0o700))
		step := logStep{entry: store.Entry{Position: store.Position{Index: 1}}, lastSeq: 1, timestamp: s.publish()}
		s.record(func() error {
			tail := &raftLogTail{log: log, lastSeq: 1, commitIndex: 1, steps: []logStep{step}}
			_, err := tail.skipApplied(s.Machine, s.Config(), s.recorder, true)
			return err
		}).WantOrder("sync */1.blk", "rename * log/snapshots/*")
		s.record(func() error { return (&raftLogTail{log: log, singlePeer: true}).snapshotLocalWrites(s.recorder) }).
			WantOrder("sync */1.blk", "rename * log/snapshots/*")
	})
}

// A replicated store relies on its Raft log, so the server does not sync its writes.
func TestACheckpointSyncsAReplicatedStore(t *testing.T) {
	synctrace.Test(t, func(t *testing.T) {
		s := tracedStream{T: t}
		var srv *server.Server
		for _, options := range servertest.Cluster(t, 3, "") {
			options.SyncAlways = true
			srv, s.root = servertest.Start(t, options), options.StoreDir
		}
		js := servertest.JetStream(t, servertest.Connect(t, srv))
		servertest.RetryUntil(t, "the stream has a message", func(ctx context.Context) bool {
			_, errCreate := js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Replicas: 3})
			_, errPublish := js.Publish(ctx, "S", nil)
			return errCreate == nil && errPublish == nil
		})
		servertest.WaitUntil(t, "this replica has the message", func() (found bool) {
			s.Machine, found = seam.FindStream(srv, "$G", "S")
			return found && s.Store().State().Msgs > 0
		})
		tracker := New(Config{Server: srv, Log: slog.New(slog.DiscardHandler)})
		for range 2 { // the second checkpoint has no new log entry, so it takes no snapshot
			s.record(func() error {
				s.publish()
				return tracker.Checkpoint(s.Machine)
			}).WantOrder("write */streams/S/msgs/1.blk", "sync */streams/S/msgs/1.blk")
		}
	})
}
