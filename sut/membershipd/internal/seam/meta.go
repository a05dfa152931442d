package seam

import (
	"cmp"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
)

const metaGroup = "_meta_"

// JetStream reads what the meta group has assigned, and how far this server is with its share. The
// monitoring API lists only what a server has created already.
type JetStream struct {
	srv *server.Server
	js  *jetStream

	assets atomic.Pointer[[]Asset] // the last result of Assets
}

// OpenJetStream returns nil if the meta group does not run.
func OpenJetStream(srv *server.Server) *JetStream {
	if MetaNode(srv) != nil {
		if js := serverJS.of(srv).Load(); js != nil {
			return &JetStream{srv: srv, js: js}
		}
	}
	return nil
}

// Replica is this server's copy of an asset, or of the meta group.
type Replica struct {
	Exists   bool
	Err      error           // of a write
	Node     server.RaftNode // nil without a Raft group
	Running  bool            // the server applies the entries of Node
	Copying  bool            // it fetches the messages of a snapshot
	Catching bool            // it fetches entries of the Raft log
	// Indexes in the Raft log: what this server knows to be committed, what it has applied, and
	// where the leader was when it caught up.
	Commit, Processed, Goal uint64

	stream *stream
}

// CaughtUp reports whether the replica leads, or has applied all that it knows its leader to have.
func (r Replica) CaughtUp() bool {
	return r.Node != nil && !r.Catching && (r.Node.Leader() || r.Processed >= r.Goal)
}

// Meta returns this server's copy of the assignments.
func (j *JetStream) Meta() Replica {
	node := RaftNode(j.srv, metaGroup)
	if node == nil {
		return Replica{}
	}
	r := j.withLog(Replica{Exists: true, Err: metaWriteErr(j.js), Node: node, Running: !metaRecovering(j.js)})
	// After a catch-up nats-server counts entries as applied, and only then makes their
	// assignments, as one more item of the queue. So the last entry counts once the queue is idle.
	q := *raftApplyQueue.of(raftOf(node))
	applyQueue.lock.of(q).Lock()
	defer applyQueue.lock.of(q).Unlock()
	if applyQueue.unfinished(q) > 0 {
		r.Processed -= min(r.Processed, 1)
	}
	return r
}

// Replica returns this server's copy of an asset.
func (j *JetStream) Replica(a Asset) Replica {
	account, err := j.srv.LookupAccount(a.Account)
	if err != nil {
		return Replica{}
	}
	s, err := lookupStream(account, a.Stream)
	if err != nil {
		return Replica{}
	}
	if a.Consumer == nil {
		return j.withLog(Replica{Exists: true, Err: streamWriteErr(s), Node: streamNode(s),
			Running: streamRuns.under(streamLock, s), Copying: streamCopies.of(s).Load(), stream: s})
	}
	c := lookupConsumer(s, a.ConsumerName)
	if c == nil {
		return Replica{}
	}
	return j.withLog(Replica{Exists: true, Err: consumerWriteErr(c), Node: consumerNode(c), Running: consumerRuns(c)})
}

func (j *JetStream) withLog(r Replica) Replica {
	if r.Node == nil {
		return r
	}
	r.Err = cmp.Or(r.Err, r.Node.GetWriteErr())
	n := raftOf(r.Node)
	raftLock.of(n).RLock()
	defer raftLock.of(n).RUnlock()
	r.Commit, r.Processed = *raftCommit.of(n), *raftProcessed.of(n)
	r.Goal = *raftGoal.of(n)
	r.Catching = *raftCatchup.of(n) != nil
	return r
}

// Bytes returns the size of the messages in a copy of a stream.
func (r Replica) Bytes() uint64 {
	if r.stream == nil {
		return 0
	}
	return streamState(r.stream).Bytes
}

// SnapshotBytes reads how large a stream was at its last snapshot; 0 if unknown.
func (r Replica) SnapshotBytes() uint64 {
	if r.stream == nil || r.Node == nil {
		return 0
	}
	_, snapshot, err := r.Node.LoadLastSnapshot()
	if err != nil {
		return 0
	}
	state, err := server.DecodeStreamState(snapshot)
	if err != nil {
		return 0
	}
	return state.Bytes
}

// Used returns the bytes that count against this server's limits.
func (j *JetStream) Used() (store, memory int64) {
	return atomic.LoadInt64(jsStoreUsed.of(j.js)), atomic.LoadInt64(jsMemoryUsed.of(j.js))
}

// NodeName returns the name of the node with that id, or the id: a server forgets names when it
// restarts.
func (j *JetStream) NodeName(id string) string { return cmp.Or(serverNameForNode(j.srv, id), id) }

// Withdraw asks the meta leader to delete a consumer, but not a later one of the same name. No answer comes.
func (j *JetStream) Withdraw(a Asset) {
	deleteAssignment(j.srv, a.Account, a.Stream, a.ConsumerName, a.Created)
}

// NodesOf returns the server's Raft members of a stream and of its consumers. It takes no lock of theirs.
func NodesOf(srv *server.Server, account, stream string) (nodes []server.RaftNode) {
	js := OpenJetStream(srv)
	if js == nil {
		return nil
	}
	for _, a := range js.Assets() {
		if node := RaftNode(srv, a.Group); node != nil && a.Account == account && a.Stream == stream {
			nodes = append(nodes, node)
		}
	}
	return nodes
}
