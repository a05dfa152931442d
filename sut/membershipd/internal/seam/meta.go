package seam

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

const metaGroup = "_meta_"

// JetStream reads what the meta group has assigned, and how far this server is with its share. The
// monitoring API lists only what a server has created already.
type JetStream struct {
	srv *server.Server
	js  *jetStream
}

// OpenJetStream returns nil if the meta group does not run.
func OpenJetStream(srv *server.Server) *JetStream {
	if MetaNode(srv) != nil {
		if js := serverJS.of(srv).Load(); js != nil {
			return &JetStream{srv, js}
		}
	}
	return nil
}

// Asset is the assignment of a stream or a consumer.
type Asset struct {
	Account, Stream string
	Consumer        *server.ConsumerConfig // nil for a stream; do not change it
	ConsumerName    string
	Group           string   // name of the Raft group; also an asset with one replica has one
	Peers           []string // ids of the nodes, as in Server.NodeName
	Created         time.Time
	Err             error // why this server could not create it
}

// Assets returns the assignments to all nodes in all accounts, by name and with the streams first.
func (j *JetStream) Assets() []Asset {
	all := j.assignments()
	slices.SortFunc(all, func(a, b Asset) int {
		switch {
		case (a.Consumer == nil) != (b.Consumer == nil):
			return strings.Compare(a.ConsumerName, b.ConsumerName) // a stream has none
		case a.Account != b.Account:
			return strings.Compare(a.Account, b.Account)
		default:
			return cmp.Or(strings.Compare(a.Stream, b.Stream), strings.Compare(a.ConsumerName, b.ConsumerName))
		}
	})
	return all
}

// assignments counts first, because a list that grows would be most of an idle node's garbage.
func (j *JetStream) assignments() []Asset {
	jsLock.of(j.js).RLock()
	defer jsLock.of(j.js).RUnlock()
	cluster := *jsCluster.of(j.js)
	if cluster == nil {
		return nil
	}
	var size int
	for _, byName := range *clusterStreams.of(cluster) {
		for _, sa := range byName {
			size += 1 + len(*saConsumers.of(sa))
		}
	}
	all := make([]Asset, 0, size)
	for account, byName := range *clusterStreams.of(cluster) {
		for stream, sa := range byName {
			all = append(all, sa.asset(account, stream))
			for name, ca := range *saConsumers.of(sa) {
				all = append(all, ca.asset(account, stream, name))
			}
		}
	}
	return all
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

func (sa *streamAssignment) asset(account, stream string) Asset {
	return Asset{Account: account, Stream: stream, Created: *saCreated.of(sa), Err: *saErr.of(sa)}.in(*saGroup.of(sa))
}

func (ca *consumerAssignment) asset(account, stream, name string) Asset {
	return Asset{Account: account, Stream: stream, ConsumerName: name, Created: *caCreated.of(ca), Err: *caErr.of(ca),
		Consumer: cmp.Or(*caConfig.of(ca), &server.ConsumerConfig{})}.in(*caGroup.of(ca))
}

func (a Asset) in(group *raftGroup) Asset {
	if group != nil {
		a.Group, a.Peers = *groupName.of(group), slices.Clone(*groupPeers.of(group))
	}
	return a
}

// appliedStream needs the lock of js. It returns nil if there is no such assignment, like appliedConsumer.
func appliedStream(js *jetStream, account, stream string) *streamAssignment {
	if cluster := *jsCluster.of(js); cluster != nil {
		return (*clusterStreams.of(cluster))[account][stream]
	}
	return nil
}

func appliedConsumer(js *jetStream, account, stream, name string) *consumerAssignment {
	if sa := appliedStream(js, account, stream); sa != nil {
		return (*saConsumers.of(sa))[name]
	}
	return nil
}

// Consumer returns false if the meta group has not assigned that consumer to any node.
func (j *JetStream) Consumer(account, stream, name string) (Asset, bool) {
	jsLock.of(j.js).RLock()
	defer jsLock.of(j.js).RUnlock()
	ca := appliedConsumer(j.js, account, stream, name)
	if ca == nil || *caConfig.of(ca) == nil {
		return Asset{}, false
	}
	return ca.asset(account, stream, name), true
}

// ConsumerNames lists the consumers of a stream on all nodes.
func (j *JetStream) ConsumerNames(account, stream string) (names []string) {
	jsLock.of(j.js).RLock()
	defer jsLock.of(j.js).RUnlock()
	if sa := appliedStream(j.js, account, stream); sa != nil {
		names = slices.Sorted(maps.Keys(*saConsumers.of(sa)))
	}
	return names
}

// ResignStream hands the lead of a stream and of its consumers to other nodes. It takes no lock of theirs.
func ResignStream(srv *server.Server, account, stream string) {
	js := OpenJetStream(srv)
	if js == nil {
		return
	}
	for _, a := range js.Assets() {
		if node := RaftNode(srv, a.Group); node != nil && a.Account == account && a.Stream == stream {
			_ = node.StepDown() // fails on a follower
		}
	}
}
