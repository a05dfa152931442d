package seam

import (
	"cmp"
	"slices"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
)

// This file gives uniform access to stream and consumer replicas, for code that compares or repairs both. An expression
// such as *consumerStore.of(c) is a private field of the server (layout.go), and functions such as lookupConsumer are
// the server's own (links.go). A [Machine] is also a replica on this server, but only of a stream, and it need not have
// a Raft group.

// A Member is this server's replica of a stream or a consumer, together with its node in the replica's Raft group.
type Member struct {
	Node server.RaftNode

	stream   *stream
	consumer *consumer // nil for a stream
}

// Member returns this server's replica of an asset, which is a stream or consumer as the meta group has assigned it. It
// returns the zero Member, whose Node is nil, unless the replica is running in the Raft group that the asset names.
func (j *JetStream) Member(a Asset) Member {
	streamStatus := j.Replica(Asset{Account: a.Account, Stream: a.Stream}) // for a consumer, its stream
	m := Member{Node: streamStatus.Node, stream: streamStatus.stream}
	if streamStatus.Exists && a.Consumer != nil {
		if m.consumer = lookupConsumer(m.stream, a.ConsumerName); m.consumer != nil {
			m.Node = consumerNode(m.consumer)
		}
	}
	if m.Node == nil || m.Node.Group() != a.Group {
		return Member{}
	}
	return m
}

// Member returns the stream as a Member whose Node is nil. Only methods that need no Raft node may be called on it.
func (m Machine) Member() Member { return Member{stream: m.stream} }

// ConsumerMember returns the Member for the named consumer, whose Raft node is node. If the consumer no longer exists,
// only Node is set in the result.
func (m Machine) ConsumerMember(name string, node server.RaftNode) Member {
	if c := lookupConsumer(m.stream, name); c != nil {
		return Member{Node: node, stream: m.stream, consumer: c}
	}
	return Member{Node: node}
}

// IsStream reports whether m is a stream. It is false for a consumer, and for a Member in which only Node is set.
func (m Member) IsStream() bool { return m.stream != nil && m.consumer == nil }

// WriteErr returns the write error of the replica or its Raft log, if any. The server does not let such a replica lead.
func (m Member) WriteErr() (err error) {
	if m.consumer != nil {
		err = consumerWriteErr(m.consumer)
	} else if m.stream != nil {
		err = streamWriteErr(m.stream)
	}
	return cmp.Or(err, m.Node.GetWriteErr())
}

// StreamReplica returns the local stream replica: m itself, or the consumer's stream.
func (m Member) StreamReplica() Machine { return Machine{m.stream} }

// Log returns a status report with the progress of m's Raft log. Only the fields that describe the Raft node are set.
func (j *JetStream) Log(m Member) ReplicaStatus {
	return j.withRaftProgress(ReplicaStatus{Node: m.Node})
}

// SendHeartbeat makes a leader send a heartbeat now, which tells its followers the commit index.
func (r ReplicaStatus) SendHeartbeat() { sendHeartbeat(raftOf(r.Node)) }

// Migrating reports whether the replica's group, or a consumer's stream, is being scaled or moved.
func (m Member) Migrating() bool {
	return streamIsMigrating(m.stream) || m.consumer != nil && consumerIsMigrating(m.consumer) ||
		m.Node.MembershipChangeInProgress()
}

// Store returns the message store of the stream, or of the consumer's stream.
func (m Member) Store() server.StreamStore { return storeOf(m.stream) }

// StreamConfig returns the stream configuration that this replica has applied.
func (m Member) StreamConfig() server.StreamConfig { return configOf(m.stream) }

// Consumers returns the stream's consumers on this server that have a Raft group.
func (m Member) Consumers() (consumers []Member) {
	for _, c := range consumersOf(m.stream) {
		if node := consumerNode(c); node != nil {
			consumers = append(consumers, Member{Node: node, stream: m.stream, consumer: c})
		}
	}
	return consumers
}

// ConsumerState returns a copy of the state in a consumer's store, and the consumer's filter subjects.
func (m Member) ConsumerState() (state *server.ConsumerState, filters []string, err error) {
	m.lock().RLock()
	defer m.lock().RUnlock()
	cfg, store := consumerConfig.of(m.consumer), Ledger{m.consumer}.Store()
	if store == nil {
		return nil, nil, server.ErrStoreClosed
	}
	filters = slices.Clone(cfg.FilterSubjects)
	if cfg.FilterSubject != "" {
		filters = append(filters, cfg.FilterSubject)
	}
	state, err = store.State()
	return state, filters, err
}

// DropRemovedPending makes a consumer's store forget pending messages that the stream no longer has, which the server
// does only on the leader. It considers only the sequences up to the ack floor and those in settled, which the caller
// has found to be removed. It does nothing unless the ack policy is explicit.
func (m Member) DropRemovedPending(settled []uint64) error {
	load := m.Loader()
	m.lock().Lock()
	defer m.lock().Unlock()
	store := Ledger{m.consumer}.Store()
	if store == nil || consumerConfig.of(m.consumer).AckPolicy != server.AckExplicit {
		return nil
	}
	state, err := store.State()
	if err != nil {
		return err
	}
	before := len(state.Pending)
	for seq := range state.Pending {
		if seq > state.AckFloor.Stream && !slices.Contains(settled, seq) {
			continue
		}
		if msg, err := load(seq); msg == nil && err == nil {
			delete(state.Pending, seq)
			delete(state.Redelivered, seq)
		}
	}
	switch len(state.Pending) {
	case before: // nothing was dropped
		return nil
	case 0: // everything delivered is done
		state.AckFloor = state.Delivered
	}
	return store.ForceUpdate(state)
}

// lock returns the lock of the consumer or stream. While it is held, the replica applies no Raft entries.
func (m Member) lock() *sync.RWMutex {
	if m.consumer != nil {
		return consumerLock.of(m.consumer)
	}
	return streamLock.of(m.stream)
}

// Loader returns a function that loads a message from the stream, or returns nil if the stream does not have that
// sequence. The function reuses one buffer, so each message is valid only until the next call.
func (m Member) Loader() func(seq uint64) (*Message, error) {
	store, buffer := m.Store(), new(server.StoreMsg)
	return func(seq uint64) (*Message, error) {
		msg, err := Read(store.LoadMsg(seq, buffer))
		if IsAbsent(err) {
			err = nil
		}
		return msg, err
	}
}
