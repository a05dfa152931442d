package seam

import (
	"cmp"
	"slices"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
)

// Member is this server's replica of a stream or a consumer that has a Raft group.
type Member struct {
	Node server.RaftNode

	stream   *stream
	consumer *consumer // nil for a stream
}

// Member has no Node unless the server runs the asset's Raft group.
func (j *JetStream) Member(a Asset) Member {
	r := j.Replica(Asset{Account: a.Account, Stream: a.Stream})
	m := Member{Node: r.Node, stream: r.stream}
	if r.Exists && a.Consumer != nil {
		if m.consumer = lookupConsumer(m.stream, a.ConsumerName); m.consumer != nil {
			m.Node = consumerNode(m.consumer)
		}
	}
	if m.Node == nil || m.Node.Group() != a.Group {
		return Member{}
	}
	return m
}

// Member has no Node.
func (m Machine) Member() Member { return Member{stream: m.stream} }

// ConsumerMember takes the name and the Raft member of a consumer. If that is gone, the result has only a Node.
func (m Machine) ConsumerMember(name string, node server.RaftNode) Member {
	if c := lookupConsumer(m.stream, name); c != nil {
		return Member{node, m.stream, c}
	}
	return Member{Node: node}
}

// IsStream is false for a consumer, and for a Member that has only a Node.
func (m Member) IsStream() bool { return m.stream != nil && m.consumer == nil }

// WriteErr returns the error for which the server keeps a member from leading.
func (m Member) WriteErr() (err error) {
	if m.consumer != nil {
		err = consumerWriteErr(m.consumer)
	} else if m.stream != nil {
		err = streamWriteErr(m.stream)
	}
	return cmp.Or(err, m.Node.GetWriteErr())
}

// Machine returns the stream, or the consumer's stream.
func (m Member) Machine() Machine { return Machine{m.stream} }

// Log returns how far a member is in its Raft log, and nothing else.
func (j *JetStream) Log(m Member) Replica { return j.withLog(Replica{Node: m.Node}) }

// SpreadCommit makes a leader tell its followers now what it has committed.
func (r Replica) SpreadCommit() { sendHeartbeat(raftOf(r.Node)) }

// Migrating reports whether the group is being scaled or moved.
func (m Member) Migrating() bool {
	return memberStreamMigrates(m.stream) || m.consumer != nil && memberConsumerMigrates(m.consumer) ||
		m.Node.MembershipChangeInProgress()
}

// Store returns the messages of the stream, or of the consumer's stream.
func (m Member) Store() server.StreamStore { return storeOf(m.stream) }

// StreamConfig returns the settings that are in force here.
func (m Member) StreamConfig() server.StreamConfig { return machineConfig(m.stream) }

// Consumers returns a stream's replicated consumers.
func (m Member) Consumers() (all []Member) {
	for _, c := range consumersOf(m.stream) {
		if node := consumerNode(c); node != nil {
			all = append(all, Member{node, m.stream, c})
		}
	}
	return all
}

// ConsumerState returns a copy of what a consumer has stored, and its filters.
func (m Member) ConsumerState() (state *server.ConsumerState, filters []string, err error) {
	m.lock().RLock()
	defer m.lock().RUnlock()
	cfg, store := consumerConfig.of(m.consumer), *consumerStore.of(m.consumer)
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

// DropRemoved makes a consumer with explicit acks forget pending messages that its stream has removed: the settled
// ones, and those below its ack floor. The server does that only on a leader.
func (m Member) DropRemoved(settled []uint64) error {
	load := m.Loader()
	m.lock().Lock()
	defer m.lock().Unlock()
	store := *consumerStore.of(m.consumer)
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
	case before:
		return nil
	case 0:
		state.AckFloor = state.Delivered
	}
	return store.ForceUpdate(state)
}

// lock keeps the member from applying its log.
func (m Member) lock() *sync.RWMutex {
	if m.consumer != nil {
		return consumerLock.of(m.consumer)
	}
	return streamLock.of(m.stream)
}

// Loader returns a function that reads a message, which is valid until the next call. It returns nil for
// a sequence that the stream does not have.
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
