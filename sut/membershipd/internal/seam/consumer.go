package seam

import (
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// This file accesses the delivery state of consumers. That state exists twice: the consumer leader works from a copy in
// memory, and every replica has a copy in its consumer store. The leader updates the stores through the consumer's Raft
// log, so its memory can be ahead of them. Each method says which copy it uses.
//
// A message has two numbers: seq is its stream sequence, and delivery is the consumer sequence with which it was
// delivered.
//
// An expression such as *consumerTerm.of(c) is a private field of the server's consumer c (layout.go), and functions
// such as checkPending are the server's own (links.go).

// opAck is the server's updateAcksOp: the first byte of an ack in a consumer's Raft log.
const opAck = 8

// ConsumerSet gives access to the [Ledger] of each consumer of one stream replica.
type ConsumerSet struct{ stream *stream }

// Consumers returns access to the consumers of m, this server's replica of a stream, including consumers that are
// created later.
func (m Machine) Consumers() ConsumerSet { return ConsumerSet(m) }

func consumersOf(s *stream) []*consumer {
	streamConsumersLock.of(s).RLock()
	defer streamConsumersLock.of(s).RUnlock()
	return slices.Clone(*streamConsumers.of(s))
}

func consumerNode(c *consumer) server.RaftNode { return consumerRaft.readLocked(consumerLock, c) }

func consumerWriteErr(c *consumer) error      { return consumerFailure.readLocked(consumerLock, c) }
func consumerMonitorRunning(c *consumer) bool { return consumerInMonitor.readLocked(consumerLock, c) }

func lookupConsumer(s *stream, name string) *consumer {
	streamConsumersLock.of(s).RLock()
	defer streamConsumersLock.of(s).RUnlock()
	return (*streamConsumerNames.of(s))[name]
}

// All calls f for each running consumer, with that consumer's lock held.
func (l ConsumerSet) All(f func(Ledger)) {
	for _, consumer := range consumersOf(l.stream) {
		Ledger{consumer}.WithLock(f)
	}
}

// EachAcking is like All, but visits only the consumers that require acks and whose filters match subject. If subject
// is empty or has wildcards, it visits all consumers that require acks.
func (l ConsumerSet) EachAcking(subject string, f func(Ledger)) {
	ifAcksRequired := func(c Ledger) {
		if c.Config().AckPolicy != server.AckNone {
			f(c)
		}
	}
	if subject == "" || !server.IsValidLiteralSubject(subject) {
		l.All(ifAcksRequired)
		return
	}
	selected := make([]*consumer, 0, 8)
	streamConsumersLock.of(l.stream).RLock()
	if list := *streamByFilter.of(l.stream); list != nil {
		list.Match(subject, func(c *consumer) { selected = append(selected, c) })
	}
	// Unlock the list before waiting for consumers: since 2.15.4, every consumer lookup needs this lock.
	streamConsumersLock.of(l.stream).RUnlock()
	for _, c := range selected {
		Ledger{c}.WithLock(ifAcksRequired)
	}
}

// WithConsumer calls f with the named consumer's lock held. It does nothing if that consumer is not running here.
func (l ConsumerSet) WithConsumer(name string, f func(Ledger)) {
	if consumer := lookupConsumer(l.stream, name); consumer != nil {
		Ledger{consumer}.WithLock(f)
	}
}

// A Ledger is the delivery state of one consumer replica: its pending messages, ack floor and redelivery counts. Unless
// a method says otherwise, the caller must hold the consumer's lock: see [Ledger.WithLock].
type Ledger struct{ c *consumer }

// WithLock acquires the consumer's lock and calls f. It skips f if the consumer is closed or has no store. f must not
// look up a consumer, because the stream's locks must be taken before a consumer's.
func (l Ledger) WithLock(f func(Ledger)) {
	consumerLock.of(l.c).Lock()
	defer consumerLock.of(l.c).Unlock()
	if !*consumerClosed.of(l.c) && l.Store() != nil {
		f(l)
	}
}

// Name returns the consumer's name.
func (l Ledger) Name() string { return *consumerName.of(l.c) }

// Config returns the consumer's configuration, which the caller must not modify.
func (l Ledger) Config() *server.ConsumerConfig { return consumerConfig.of(l.c) }

// Store returns the consumer store, which holds the replicated state.
func (l Ledger) Store() server.ConsumerStore {
	store := *consumerStore.of(l.c)
	if wrapper, wrapped := store.(*hookedStore); wrapped {
		return completeStore{wrapper}
	}
	return store
}

// Term returns the term in which this replica leads the consumer, or 0 if it is not the leader.
func (l Ledger) Term() uint64 {
	if !consumerLeader.of(l.c).Load() {
		return 0
	}
	return *consumerTerm.of(l.c)
}

// Pending returns the leader's own map of delivered but unacknowledged messages, by stream sequence.
func (l Ledger) Pending() map[uint64]*server.Pending { return *consumerPending.of(l.c) }

// AwaitsRedelivery reports whether a pending message is queued for redelivery, and only waits for a client to take it.
func (l Ledger) AwaitsRedelivery(seq uint64) bool { return onRedeliverQueue(l.c, seq) }

// Redelivered reports whether the leader has a redelivery count for a message. An ack clears that count.
func (l Ledger) Redelivered(seq uint64) bool { return (*consumerRedelivered.of(l.c))[seq] > 0 }

// HasSkipList reports whether a consumer with the deliver policy last_per_subject is still working through its skip
// list: the last message of each subject, as listed by the server when the consumer started.
func (l Ledger) HasSkipList() bool { return len(*l.skipList()) > 0 }

// skipList returns a pointer, never nil, to the stream sequences that remain in the consumer's skip list.
func (l Ledger) skipList() *[]uint64 {
	if list := *consumerSkipList.of(l.c); list != nil {
		return skipListSeqs.of(list)
	}
	return new([]uint64)
}

// TrimSkipList drops sequences from the front of the skip list (see [Ledger.HasSkipList]) for as long as gone returns
// true. It never drops the final entry, which the server needs in order to finish the list.
func (l Ledger) TrimSkipList(gone func(seq uint64) bool) {
	for list := l.skipList(); len(*list) > 1 && gone((*list)[0]); {
		*list = (*list)[1:]
	}
}

// Wake makes the leader look for messages to deliver.
func (l Ledger) Wake() { signalNewMessages(l.c) }

// RecountPending recomputes num_pending from the stream's store. While [Ledger.HasSkipList] is true, it does nothing
// and returns false.
func (l Ledger) RecountPending() bool {
	if l.HasSkipList() {
		return false
	}
	// Once past its skip list, a last_per_subject consumer delivers every message, but the server would still count
	// only one for each subject. So count as if the policy were all.
	policy := &l.Config().DeliverPolicy
	configured := *policy
	*policy = server.DeliverAll
	_, _ = streamNumPending(l.c) // an error leaves the count unchanged
	*policy = configured
	return true
}

// NumPending returns the leader's cached num_pending: the number of matching messages not yet delivered.
func (l Ledger) NumPending() int64 { return *consumerNumPending.of(l.c) }

// AckFloor returns a pointer to the leader's ack floor, as a stream sequence.
func (l Ledger) AckFloor() *uint64 { return consumerAckFloor.of(l.c) }

// FirstPending returns the lowest stream sequence that is pending, or math.MaxUint64 if none is.
func (l Ledger) FirstPending() uint64 {
	first := uint64(math.MaxUint64)
	for seq := range l.Pending() {
		first = min(first, seq)
	}
	return first
}

// LowerAckFloor moves the leader's ack floor below all pending messages, if it is not there already.
//
// While a consumer delays a message to pace its deliveries, an ack of the last pending message moves the floor past the
// delayed message too. The server would then never redeliver that message, and with the ack policy all it would ignore
// the message's ack.
func (l Ledger) LowerAckFloor() { *l.AckFloor() = min(*l.AckFloor(), l.FirstPending()-1) }

// DropPending removes a message, which must be pending, from the leader's memory as an ack would. It does not update
// the consumer stores. It returns a termination advisory with only the consumer name, sequences and delivery count set.
func (l Ledger) DropPending(seq uint64) server.JSConsumerDeliveryTerminatedAdvisory {
	redelivered := *consumerRedelivered.of(l.c)
	a := server.JSConsumerDeliveryTerminatedAdvisory{Consumer: *consumerName.of(l.c), StreamSeq: seq,
		ConsumerSeq: l.Pending()[seq].Sequence, Deliveries: redelivered[seq] + 1}
	delete(l.Pending(), seq)
	delete(redelivered, seq)
	removeFromRedeliverQueue(l.c, seq)
	moveAckFloor(l.c, a.ConsumerSeq, seq)
	signalNewMessages(l.c)
	return a
}

// AdviseTerminated publishes an advisory that the delivery of a message was terminated.
func (l Ledger) AdviseTerminated(a server.JSConsumerDeliveryTerminatedAdvisory) {
	sendConsumerAdvisory(l.c, server.JSAdvisoryConsumerMsgTerminatedPre+"."+a.Stream+"."+a.Consumer, a)
}

// ackStoreBefore2154 is the consumer store's ack method before nats-server 2.15.4.
type ackStoreBefore2154 interface {
	UpdateAcks(delivery, seq uint64) error
}

// ackStoreSince2154 is the consumer store's ack method since nats-server 2.15.4.
type ackStoreSince2154 interface {
	UpdateAcks(delivery, seq uint64, onlyThis bool) error
}

// AckOnAllReplicas records an ack in the consumer stores of all replicas, through the Raft log if there is one. It does
// not update the leader's memory.
func (l Ledger) AckOnAllReplicas(delivery, seq uint64) {
	if l.Replicated() {
		// The entry has the format of the server's consumer.updateAcks.
		entry := binary.AppendUvarint([]byte{opAck}, delivery)
		entry = binary.AppendUvarint(entry, seq)
		proposeToConsumer(l.c, entry)
	} else {
		l.AckLocally(delivery, seq)
	}
}

// AckLocally records an ack in this replica's consumer store only. If the message is not pending, that clears its
// redelivery count. The store's method changed in 2.15.4, and the type switch lets this file build with either version.
func (l Ledger) AckLocally(delivery, seq uint64) {
	switch store := any(l.Store()).(type) {
	case ackStoreBefore2154:
		_ = store.UpdateAcks(delivery, seq)
	case ackStoreSince2154:
		const onlyThis = false // with the ack policy all, the ack covers the earlier messages too
		_ = store.UpdateAcks(delivery, seq, onlyThis)
	}
}

// Replicated reports whether changes to the consumer's stores go through a Raft log.
func (l Ledger) Replicated() bool {
	return *consumerRaft.of(l.c) != nil && !*consumerLocal.of(l.c)
}

// SetAckWaitStart records in the consumer stores of all replicas when the ack wait of a pending message starts.
// startsAt is in Unix nanoseconds.
//
// It does nothing while a consumer reset is in flight. The stores would apply the update after the reset, mistake it
// for a new delivery, and skip the messages before it.
func (l Ledger) SetAckWaitStart(delivery, seq uint64, startsAt int64) {
	if !resetIsPending(l.c) {
		const deliveryCount = 1 // leaves the redelivery count unchanged
		updateDelivered(l.c, delivery, seq, deliveryCount, startsAt)
	}
}

// BeforeAckWait makes the leader call f, with the consumer's lock held, before each check for expired ack waits. It
// replaces the consumer's ack wait timer, and keeps doing so until the leader's term ends.
func (l Ledger) BeforeAckWait(f func(Ledger)) {
	timer, due, term := consumerAckTimer.of(l.c), consumerAckTimerEnd.of(l.c), l.Term()
	if *timer == nil {
		*due = time.Now().Add(time.Hour) // the next delivery resets the timer to an earlier time
	} else {
		(*timer).Stop()
	}
	*timer = time.AfterFunc(time.Until(*due), func() {
		l.WithLock(f)
		checkPending(l.c) // clears the timer if nothing is pending, so install it again below
		l.WithLock(func(l Ledger) {
			if l.Term() == term {
				l.BeforeAckWait(f)
			}
		})
	})
}

// RestartAckWait restarts the ack wait of each pending message, in all consumers of the account, whose delivery time is
// later than after. It changes only the leaders' memory, and returns the number of such messages. It is for a clock
// that has jumped back, after which such messages would not be redelivered until the clock catches up.
func RestartAckWait(account *server.Account, after time.Time) (restarted int, err error) {
	for _, m := range StreamReplicas(account) {
		m.Consumers().All(func(l Ledger) {
			for _, p := range l.Pending() {
				if p.Timestamp > after.UnixNano() {
					p.Timestamp = time.Now().UnixNano()
					restarted++
				}
			}
		})
	}
	return restarted, CheckLayout() // an error if the server lacks a private field, so that no stream was found
}
