package seam

import (
	"cmp"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
)

// metaGroup is the name of the meta group's Raft group.
const metaGroup = "_meta_"

// JetStream reports what the meta group has assigned, and the status of this server's replicas. Unlike the server's
// monitoring API, it also covers assignments for which the server has not created a replica yet.
type JetStream struct {
	srv *server.Server
	js  *jetStream

	assets atomic.Pointer[[]Asset] // the last result of Assets
}

// OpenJetStream returns the server's JetStream, or nil if the meta group is not running.
func OpenJetStream(srv *server.Server) *JetStream {
	if MetaNode(srv) != nil {
		if js := serverJS.of(srv).Load(); js != nil {
			return &JetStream{srv: srv, js: js}
		}
	}
	return nil
}

// A Replica is the status, at one moment, of this server's replica of a stream, a consumer or the meta group.
type Replica struct {
	Exists   bool
	Err      error           // write error of the replica or its Raft log
	Node     server.RaftNode // nil without a Raft group
	Running  bool            // the server is applying Node's entries
	Copying  bool            // a stream catch-up is fetching the messages of a snapshot
	Catching bool            // a Raft catch-up is fetching log entries
	// Indexes in the Raft log. Commit is the last entry that this server knows to be committed, and Processed the last
	// entry that it has applied. Goal is where the leader's log ended when this server first heard from that leader,
	// or when it last caught up.
	Commit, Processed, Goal uint64

	stream *stream
}

// CaughtUp reports whether the replica is not in a Raft catch-up, and either leads or has applied its log up to Goal.
func (r Replica) CaughtUp() bool {
	return r.Node != nil && !r.Catching && (r.Node.Leader() || r.Processed >= r.Goal)
}

// Meta returns the status of this server's replica of the meta group.
func (j *JetStream) Meta() Replica {
	node := RaftNode(j.srv, metaGroup)
	if node == nil {
		return Replica{}
	}
	r := j.withRaftProgress(Replica{Exists: true, Err: metaWriteErr(j.js), Node: node, Running: !metaRecovering(j.js)})
	// After a catch-up, nats-server first counts the entries as applied, and then carries out their assignments as one
	// more item of the apply queue. So do not count the last entry until that queue is idle.
	q := *raftApplyQueue.of(raftOf(node))
	applyQueue.lock.of(q).Lock()
	defer applyQueue.lock.of(q).Unlock()
	if applyQueue.unfinished(q) > 0 {
		r.Processed -= min(r.Processed, 1)
	}
	return r
}

// Replica returns the status of this server's replica of an asset, or the zero Replica if there is none.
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
		return j.withRaftProgress(Replica{Exists: true, Err: streamWriteErr(s), Node: streamNode(s),
			Running: streamMonitorRunning.under(streamLock, s), Copying: streamCatchingUp.of(s).Load(), stream: s})
	}
	c := lookupConsumer(s, a.ConsumerName)
	if c == nil {
		return Replica{}
	}
	return j.withRaftProgress(Replica{Exists: true, Err: consumerWriteErr(c), Node: consumerNode(c),
		Running: consumerMonitorRunning(c)})
}

// withRaftProgress returns r with the fields that describe its Raft node filled in.
func (j *JetStream) withRaftProgress(r Replica) Replica {
	if r.Node == nil {
		return r
	}
	r.Err = cmp.Or(r.Err, r.Node.GetWriteErr())
	n := raftOf(r.Node)
	raftLock.of(n).RLock()
	defer raftLock.of(n).RUnlock()
	r.Commit, r.Processed = *raftCommit.of(n), *raftProcessed.of(n)
	r.Goal = *raftCatchupGoal.of(n)
	r.Catching = *raftCatchup.of(n) != nil
	return r
}

// Bytes returns the current size of a stream replica's messages, or 0 if r is not a stream.
func (r Replica) Bytes() uint64 {
	if r.stream == nil {
		return 0
	}
	return streamState(r.stream).Bytes
}

// SnapshotBytes returns the stream's size according to its last Raft snapshot, or 0 if that is unknown.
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

// Used returns the bytes of file and memory storage that count against this server's limits.
func (j *JetStream) Used() (store, memory int64) {
	return atomic.LoadInt64(jsStoreUsed.of(j.js)), atomic.LoadInt64(jsMemoryUsed.of(j.js))
}

// NodeName returns the name of the server with the given Raft peer ID. It returns the ID if the name is unknown, since
// a server forgets its peers' names when it restarts.
func (j *JetStream) NodeName(id string) string { return cmp.Or(serverNameForNode(j.srv, id), id) }

// Withdraw asks the meta leader to delete a consumer. The request includes the creation time, so it does not affect a
// newer consumer of the same name. There is no response.
func (j *JetStream) Withdraw(a Asset) {
	deleteAssignment(j.srv, a.Account, a.Stream, a.ConsumerName, a.Created)
}

// NodesOf returns the server's Raft nodes for a stream and its consumers, without taking their locks.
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
