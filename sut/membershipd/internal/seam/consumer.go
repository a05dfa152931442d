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

// opAck is the server's updateAcksOp: the first byte of an ack in a consumer's Raft log.
const opAck = 8

// Ledgers gives access to the [Ledger] of each consumer of one stream replica.
type Ledgers struct{ stream *stream }

// Ledgers returns access to the stream's consumers, including consumers that are created later.
func (m Machine) Ledgers() Ledgers { return Ledgers(m) }

func consumersOf(s *stream) []*consumer {
	streamConsumersLock.of(s).RLock()
	defer streamConsumersLock.of(s).RUnlock()
	return slices.Clone(*streamConsumers.of(s))
}

func consumerNode(c *consumer) server.RaftNode { return consumerRaft.under(consumerLock, c) }

// All calls f for each running consumer, with that consumer's lock held.
func (l Ledgers) All(f func(Ledger)) {
	for _, consumer := range consumersOf(l.stream) {
		Ledger{consumer}.Locked(f)
	}
}

// Each is like All, but visits only the consumers that require acks and whose filters match subject. If subject is
// empty or has wildcards, it visits all consumers that require acks.
func (l Ledgers) Each(subject string, f func(Ledger)) {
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
		Ledger{c}.Locked(ifAcksRequired)
	}
}

// Named calls f with the named consumer's lock held. It does nothing if that consumer is not running here.
func (l Ledgers) Named(name string, f func(Ledger)) {
	if consumer := lookupConsumer(l.stream, name); consumer != nil {
		Ledger{consumer}.Locked(f)
	}
}

// A Ledger is the delivery state of one consumer replica: its pending messages, ack floor and redelivery counts. Unless
// a method says otherwise, the caller must hold the consumer's lock: see [Ledger.Locked].
type Ledger struct{ c *consumer }

// Locked acquires the consumer's lock and calls f. It skips f if the consumer is closed or has no store. f must not
// look up a consumer, because the stream's locks must be taken before a consumer's.
func (l Ledger) Locked(f func(Ledger)) {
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
func (l Ledger) Store() server.ConsumerStore { return *consumerStore.of(l.c) }

// Term returns the term in which this replica leads the consumer, or 0 if it is not the leader.
func (l Ledger) Term() uint64 {
	if !consumerLeader.of(l.c).Load() {
		return 0
	}
	return *consumerTerm.of(l.c)
}

// Pending returns the leader's own map of delivered but unacknowledged messages, by stream sequence.
func (l Ledger) Pending() map[uint64]*server.Pending { return *consumerPending.of(l.c) }

// Overdue reports whether a pending message is queued for redelivery, and only waits for a client to take it.
func (l Ledger) Overdue(seq uint64) bool { return onRedeliverQueue(l.c, seq) }

// Redelivered reports whether the leader has a redelivery count for a message. An ack clears that count.
func (l Ledger) Redelivered(seq uint64) bool { return (*consumerRedelivered.of(l.c))[seq] > 0 }

// Listing reports whether a consumer with the deliver policy last_per_subject is still working through its skip list:
// the last message of each subject, as listed by the server when the consumer started.
func (l Ledger) Listing() bool { return len(*l.skipList()) > 0 }

// skipList returns a pointer, never nil, to the stream sequences that remain in the consumer's skip list.
func (l Ledger) skipList() *[]uint64 {
	if list := *consumerSkipList.of(l.c); list != nil {
		return skipListSeqs.of(list)
	}
	return new([]uint64)
}

// PassListed drops sequences from the front of the skip list (see [Ledger.Listing]) for as long as gone returns true.
// It never drops the final entry, which the server needs in order to finish the list.
func (l Ledger) PassListed(gone func(seq uint64) bool) {
	for list := l.skipList(); len(*list) > 1 && gone((*list)[0]); {
		*list = (*list)[1:]
	}
}

// Wake makes the leader look for messages to deliver.
func (l Ledger) Wake() { signalNewMessages(l.c) }

// Recount recomputes num_pending from the stream's store. While [Ledger.Listing] is true, it does nothing and returns
// false.
func (l Ledger) Recount() bool {
	if l.Listing() {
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

// Undelivered returns the leader's cached num_pending: the number of matching messages not yet delivered.
func (l Ledger) Undelivered() int64 { return *consumerNumPending.of(l.c) }

// Floor returns a pointer to the leader's ack floor, as a stream sequence.
func (l Ledger) Floor() *uint64 { return consumerAckFloor.of(l.c) }

// FirstPending returns the lowest stream sequence that is pending, or math.MaxUint64 if none is.
func (l Ledger) FirstPending() uint64 {
	first := uint64(math.MaxUint64)
	for seq := range l.Pending() {
		first = min(first, seq)
	}
	return first
}

// LowerFloor moves the leader's ack floor below all pending messages, if it is not there already.
//
// While a consumer delays a message to pace its deliveries, an ack of the last pending message moves the floor past the
// delayed message too. The server would then never redeliver that message, and with the ack policy all it would ignore
// the message's ack.
func (l Ledger) LowerFloor() { *l.Floor() = min(*l.Floor(), l.FirstPending()-1) }

// Forget removes a message, which must be pending, from the leader's memory as an ack would. It does not update the
// consumer stores. It returns a termination advisory with only the consumer name, sequences and delivery count set.
func (l Ledger) Forget(seq uint64) server.JSConsumerDeliveryTerminatedAdvisory {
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

// Announce publishes an advisory that the delivery of a message was terminated.
func (l Ledger) Announce(a server.JSConsumerDeliveryTerminatedAdvisory) {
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

// Ack records an ack in the consumer stores of all replicas, through the Raft log if there is one. It does not update
// the leader's memory.
func (l Ledger) Ack(delivery, seq uint64) {
	if l.replicated() {
		proposeToConsumer(l.c, binary.AppendUvarint(binary.AppendUvarint([]byte{opAck}, delivery), seq))
	} else {
		l.AckHere(delivery, seq)
	}
}

// AckHere records an ack in this replica's consumer store only. If the message is not pending, that clears its
// redelivery count.
func (l Ledger) AckHere(delivery, seq uint64) {
	switch store := any(l.Store()).(type) {
	case ackStoreBefore2154:
		_ = store.UpdateAcks(delivery, seq)
	case ackStoreSince2154:
		_ = store.UpdateAcks(delivery, seq, false)
	}
}

func (l Ledger) replicated() bool {
	return *consumerRaft.of(l.c) != nil && !*consumerLocal.of(l.c)
}

// Postpone records in the consumer stores of all replicas that the ack wait of a pending message starts at until, in
// Unix nanoseconds.
//
// It does nothing while a consumer reset is in flight. The stores would apply the update after the reset, mistake it
// for a new delivery, and skip the messages before it.
func (l Ledger) Postpone(delivery, seq uint64, until int64) {
	if !resetIsPending(l.c) {
		updateDelivered(l.c, delivery, seq, 1, until)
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
		l.Locked(f)
		checkPending(l.c) // clears the timer if nothing is pending, so install it again below
		l.Locked(func(l Ledger) {
			if l.Term() == term {
				l.BeforeAckWait(f)
			}
		})
	})
}

// RestartAckWait restarts the ack wait of each pending message, in all consumers of the account, whose delivery time is
// later than after. It changes only the leaders' memory, and returns the number of such messages.
func RestartAckWait(account *server.Account, after time.Time) (restarted int, err error) {
	for _, m := range Machines(account) {
		m.Ledgers().All(func(l Ledger) {
			for _, p := range l.Pending() {
				if p.Timestamp > after.UnixNano() {
					p.Timestamp = time.Now().UnixNano()
					restarted++
				}
			}
		})
	}
	return restarted, Resolved()
}
