package seam

import (
	"cmp"
	"reflect"
	"slices"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

const metaGroup = "_meta_"

// JetStream reads what the meta group has assigned, and how far this server is with its share. The
// monitoring API lists only what a server has created already.
type JetStream struct {
	srv *server.Server
	js  unsafe.Pointer
	at  *layout
}

// OpenJetStream returns nil if the meta group does not run.
func OpenJetStream(srv *server.Server) (*JetStream, error) {
	js, meta := jetStreamOf(srv), lookupRaftNode(srv, metaGroup)
	if js == nil || meta == nil {
		return nil, nil //nolint:nilnil // no error: the server starts or stops
	}
	at, err := findLayout(reflect.TypeOf(meta).Elem())
	if err != nil {
		return nil, err
	}
	return &JetStream{srv: srv, js: js, at: at}, nil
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
	streams, consumers := j.assignments()
	byName := func(a, b Asset) int {
		return cmp.Or(cmp.Compare(a.Account, b.Account), cmp.Compare(a.Stream, b.Stream),
			cmp.Compare(a.ConsumerName, b.ConsumerName))
	}
	slices.SortFunc(streams, byName)
	slices.SortFunc(consumers, byName)
	return append(streams, consumers...)
}

func (j *JetStream) assignments() (streams, consumers []Asset) {
	j.at.lock.of(j.js).RLock()
	defer j.at.lock.of(j.js).RUnlock()
	cluster := *j.at.cluster.of(j.js)
	if cluster == nil {
		return nil, nil
	}
	for account, byName := range j.at.streams.in(cluster).Seq2() {
		for name, sa := range byName.Seq2() {
			s := Asset{Account: account.String(), Stream: name.String()}
			streams = append(streams, j.assigned(s, j.at.stream, sa.UnsafePointer()))
			for name, ca := range j.at.consumers.in(sa.UnsafePointer()).Seq2() {
				s.ConsumerName = name.String()
				s.Consumer = cmp.Or(*j.at.consumerConfig.of(ca.UnsafePointer()), &server.ConsumerConfig{})
				consumers = append(consumers, j.assigned(s, j.at.consumer, ca.UnsafePointer()))
			}
		}
	}
	return streams, consumers
}

func (j *JetStream) assigned(a Asset, at assignmentLayout, p unsafe.Pointer) Asset {
	a.Created, a.Err = *at.created.of(p), *at.err.of(p)
	if group := *at.group.of(p); group != nil {
		a.Group, a.Peers = *j.at.groupName.of(group), slices.Clone(*j.at.groupPeers.of(group))
	}
	return a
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

	stream unsafe.Pointer
}

// CaughtUp reports whether the replica leads, or has applied all that it knows its leader to have.
func (r Replica) CaughtUp() bool {
	return r.Node != nil && !r.Catching && (r.Node.Leader() || r.Processed >= r.Goal)
}

// Meta returns this server's copy of the assignments.
func (j *JetStream) Meta() Replica {
	node := lookupRaftNode(j.srv, metaGroup)
	if node == nil {
		return Replica{}
	}
	r := j.withLog(Replica{Exists: true, Err: metaWriteErr(j.js), Node: node, Running: !metaRecovering(j.js)})
	// After a catch-up nats-server counts entries as applied, and only then makes their
	// assignments, as one more item of the queue. So the last entry counts once the queue is idle.
	q := node.ApplyQ()
	q.Lock()
	defer q.Unlock()
	p := unsafe.Pointer(q)
	if j.at.queued.in(p).Len() > *j.at.taken.of(p) || atomic.LoadInt64(j.at.inProgress.of(p)) > 0 {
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
		return j.withLog(Replica{Exists: true, Err: streamWriteErr(s), Node: streamNode(s), Running: streamRuns(s),
			Copying: streamCopies(s), stream: s})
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
	n := reflect.ValueOf(r.Node).UnsafePointer()
	j.at.raftLock.of(n).RLock()
	defer j.at.raftLock.of(n).RUnlock()
	r.Commit, r.Processed = *j.at.commit.of(n), *j.at.processed.of(n)
	r.Goal = *j.at.goal.of(n)
	r.Catching = *j.at.catchup.of(n) != nil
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
	return atomic.LoadInt64(j.at.storeUsed.of(j.js)), atomic.LoadInt64(j.at.memoryUsed.of(j.js))
}

// NodeName returns the name of the node with that id, or the id: a server forgets names when it
// restarts.
func (j *JetStream) NodeName(id string) string { return cmp.Or(serverNameForNode(j.srv, id), id) }

// Withdraw asks the meta leader to delete a consumer, but not a later one of the same name. No answer comes.
func (j *JetStream) Withdraw(a Asset) {
	deleteAssignment(j.srv, a.Account, a.Stream, a.ConsumerName, a.Created)
}

//go:linkname deleteAssignment github.com/nats-io/nats-server/v2/server.(*Server).sendConsumerAssignmentDelete
func deleteAssignment(srv *server.Server, account, stream, consumer string, created time.Time)

//go:linkname jetStreamOf github.com/nats-io/nats-server/v2/server.(*Server).getJetStream
func jetStreamOf(srv *server.Server) unsafe.Pointer

//go:linkname serverNameForNode github.com/nats-io/nats-server/v2/server.(*Server).serverNameForNode
func serverNameForNode(srv *server.Server, id string) string

//go:linkname metaRecovering github.com/nats-io/nats-server/v2/server.(*jetStream).isMetaRecovering
func metaRecovering(js unsafe.Pointer) bool

//go:linkname metaWriteErr github.com/nats-io/nats-server/v2/server.(*jetStream).getMetaWriteErr
func metaWriteErr(js unsafe.Pointer) error

//go:linkname lookupStream github.com/nats-io/nats-server/v2/server.(*Account).lookupStream
func lookupStream(account *server.Account, name string) (unsafe.Pointer, error)

//go:linkname streamNode github.com/nats-io/nats-server/v2/server.(*stream).raftNode
func streamNode(stream unsafe.Pointer) server.RaftNode

//go:linkname streamWriteErr github.com/nats-io/nats-server/v2/server.(*stream).getWriteErr
func streamWriteErr(stream unsafe.Pointer) error

//go:linkname streamRuns github.com/nats-io/nats-server/v2/server.(*stream).isMonitorRunning
func streamRuns(stream unsafe.Pointer) bool

//go:linkname streamCopies github.com/nats-io/nats-server/v2/server.(*stream).isCatchingUp
func streamCopies(stream unsafe.Pointer) bool

//go:linkname streamState github.com/nats-io/nats-server/v2/server.(*stream).state
func streamState(stream unsafe.Pointer) server.StreamState

//go:linkname lookupConsumer github.com/nats-io/nats-server/v2/server.(*stream).lookupConsumer
func lookupConsumer(stream unsafe.Pointer, name string) unsafe.Pointer

//go:linkname consumerNode github.com/nats-io/nats-server/v2/server.(*consumer).raftNode
func consumerNode(consumer unsafe.Pointer) server.RaftNode

//go:linkname consumerWriteErr github.com/nats-io/nats-server/v2/server.(*consumer).getWriteErr
func consumerWriteErr(consumer unsafe.Pointer) error

//go:linkname consumerRuns github.com/nats-io/nats-server/v2/server.(*consumer).isMonitorRunning
func consumerRuns(consumer unsafe.Pointer) bool
