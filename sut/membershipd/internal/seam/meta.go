package seam

import (
	"cmp"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
)

// This file reports the status of this server's replicas. The meta group is the Raft group that assigns streams and
// consumers, together called assets, to servers. An expression such as *raftCommit.of(n) is a private field of the
// server (layout.go), and functions such as lookupStream are the server's own (links.go).

// metaGroup is the name of the meta group's Raft group.
const metaGroup = "_meta_"

// JetStream reports what the meta group has assigned, and the status of this server's replicas. Unlike the server's
// monitoring API, it also covers assignments for which the server has not created a replica yet.
type JetStream struct {
	srv *server.Server
	js  *jetStream

	assets atomic.Pointer[[]Asset] // the last result of Assets
}

// JetStreamOf returns the server's JetStream, or nil if the meta group is not running.
func JetStreamOf(srv *server.Server) *JetStream {
	if MetaNode(srv) != nil {
		if js := serverJS.of(srv).Load(); js != nil {
			return &JetStream{srv: srv, js: js}
		}
	}
	return nil
}

// A ReplicaStatus is the status, at one moment, of this server's replica of a stream, a consumer or the meta group.
type ReplicaStatus struct {
	Exists          bool
	Err             error           // write error of the replica or its Raft log
	Node            server.RaftNode // nil without a Raft group
	Running         bool            // the server is applying Node's entries
	InStreamCatchUp bool            // a stream catch-up is fetching the messages of a snapshot
	InRaftCatchUp   bool            // a Raft catch-up is fetching log entries
	// Indexes in the Raft log. Commit is the last entry that this server knows to be committed, and Processed the last
	// entry that it has applied. CatchUpIndex is where the leader's log ended when this server first heard from that
	// leader, or when it last caught up.
	Commit, Processed, CatchUpIndex uint64

	stream *stream
}

// CaughtUp reports whether the replica is not in a Raft catch-up, and either leads or has applied its log up to
// CatchUpIndex.
func (r ReplicaStatus) CaughtUp() bool {
	return r.Node != nil && !r.InRaftCatchUp && (r.Node.Leader() || r.Processed >= r.CatchUpIndex)
}

// Meta returns the status of this server's replica of the meta group.
func (j *JetStream) Meta() ReplicaStatus {
	node := RaftNode(j.srv, metaGroup)
	if node == nil {
		return ReplicaStatus{}
	}
	r := j.withRaftProgress(ReplicaStatus{Exists: true, Err: metaWriteErr(j.js), Node: node,
		Running: !metaRecovering(j.js)})
	// After a catch-up, nats-server first counts the entries as applied, and then carries out their assignments as one
	// more item of the apply queue. So do not count the last entry until that queue is idle.
	q := *raftApplyQueue.of(raftOf(node))
	applyQueue.lock.of(q).Lock()
	defer applyQueue.lock.of(q).Unlock()
	if applyQueue.unfinished(q) > 0 && r.Processed > 0 {
		r.Processed--
	}
	return r
}

// Replica returns the status of this server's replica of an asset, or the zero ReplicaStatus if there is none.
func (j *JetStream) Replica(a Asset) ReplicaStatus {
	account, err := j.srv.LookupAccount(a.Account)
	if err != nil {
		return ReplicaStatus{}
	}
	s, err := lookupStream(account, a.Stream)
	if err != nil {
		return ReplicaStatus{}
	}
	if a.Consumer == nil {
		return j.withRaftProgress(ReplicaStatus{Exists: true, Err: streamWriteErr(s), Node: streamNode(s),
			Running: streamMonitorRunning.readLocked(streamLock, s), InStreamCatchUp: streamCatchingUp.of(s).Load(), stream: s})
	}
	c := lookupConsumer(s, a.ConsumerName)
	if c == nil {
		return ReplicaStatus{}
	}
	return j.withRaftProgress(ReplicaStatus{Exists: true, Err: consumerWriteErr(c), Node: consumerNode(c),
		Running: consumerMonitorRunning(c)})
}

// withRaftProgress returns r with the fields that describe its Raft node filled in.
func (j *JetStream) withRaftProgress(r ReplicaStatus) ReplicaStatus {
	if r.Node == nil {
		return r
	}
	r.Err = cmp.Or(r.Err, r.Node.GetWriteErr())
	n := raftOf(r.Node)
	raftLock.of(n).RLock()
	defer raftLock.of(n).RUnlock()
	r.Commit, r.Processed = *raftCommit.of(n), *raftProcessed.of(n)
	r.CatchUpIndex = *raftCatchupGoal.of(n)
	r.InRaftCatchUp = *raftCatchup.of(n) != nil
	return r
}

// Bytes returns the current size of a stream replica's messages, or 0 if r is not a stream.
func (r ReplicaStatus) Bytes() uint64 {
	if r.stream == nil {
		return 0
	}
	return streamState(r.stream).Bytes
}

// SnapshotBytes returns the stream's size according to its last Raft snapshot, or 0 if that is unknown.
func (r ReplicaStatus) SnapshotBytes() uint64 {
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

// WhileUnlocked releases the JetStream lock, calls f, and takes the lock again unless f has called [Event.Abort]. Only
// a hook for [OrphanSearch] may call it.
func (j *JetStream) WhileUnlocked(f func()) {
	jsLock.of(j.js).Unlock()
	f()
	jsLock.of(j.js).Lock()
}

// Withdraw asks the meta leader to delete a consumer. The request includes the creation time, so it does not affect a
// newer consumer of the same name. There is no response.
func (j *JetStream) Withdraw(a Asset) {
	deleteAssignment(j.srv, a.Account, a.Stream, a.ConsumerName, a.Created)
}

// NodesOf returns the server's Raft nodes for a stream and its consumers, without taking their locks.
func NodesOf(srv *server.Server, account, stream string) (nodes []server.RaftNode) {
	js := JetStreamOf(srv)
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

func metaRecovering(js *jetStream) bool { return jsRecovering.readLocked(jsLock, js) }

func metaWriteErr(js *jetStream) error {
	jsLock.of(js).RLock()
	defer jsLock.of(js).RUnlock()
	if cluster := *jsCluster.of(js); cluster != nil {
		return *clusterWriteErr.of(cluster)
	}
	return nil
}
