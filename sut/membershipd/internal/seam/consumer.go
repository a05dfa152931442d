package seam

import (
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// opAck is the first byte of an ack in the Raft log of a consumer.
const opAck = 8

// Ledgers reaches what the consumers of one stream have delivered.
type Ledgers struct{ stream *stream }

// Ledgers returns those of the stream's consumers, also of later ones.
func (m Machine) Ledgers() Ledgers { return Ledgers(m) }

func consumersOf(s *stream) []*consumer {
	streamListLock.of(s).RLock()
	defer streamListLock.of(s).RUnlock()
	return slices.Clone(*streamList.of(s))
}

func consumerNode(c *consumer) server.RaftNode { return consumerRaft.under(consumerLock, c) }

// All calls f under the lock of each consumer.
func (l Ledgers) All(f func(Ledger)) {
	for _, consumer := range consumersOf(l.stream) {
		Ledger{consumer}.Locked(f)
	}
}

// Each calls f under the lock of each consumer that expects acks and selects a subject. Without a literal subject
// it takes all that expect acks.
func (l Ledgers) Each(subject string, f func(Ledger)) {
	ifAcked := func(c Ledger) {
		if c.Config().AckPolicy != server.AckNone {
			f(c)
		}
	}
	if subject == "" || !server.IsValidLiteralSubject(subject) {
		l.All(ifAcked)
		return
	}
	selected := make([]*consumer, 0, 8)
	streamListLock.of(l.stream).RLock()
	if list := *streamByFilter.of(l.stream); list != nil {
		list.Match(subject, func(c *consumer) { selected = append(selected, c) })
	}
	streamListLock.of(l.stream).RUnlock() // since 2.15.4 each lookup of a consumer takes it
	for _, c := range selected {
		Ledger{c}.Locked(ifAcked)
	}
}

// Named calls f under the lock of one consumer.
func (l Ledgers) Named(name string, f func(Ledger)) {
	if consumer := lookupConsumer(l.stream, name); consumer != nil {
		Ledger{consumer}.Locked(f)
	}
}

// Ledger is what one consumer has delivered. A leader has that in memory, ahead of its store. All methods
// but Locked need the consumer's lock.
type Ledger struct{ c *consumer }

// Locked calls f under the lock, if the consumer runs and has a store. f must not look a consumer up: the locks of the
// stream come before that of a consumer.
func (l Ledger) Locked(f func(Ledger)) {
	consumerLock.of(l.c).Lock()
	defer consumerLock.of(l.c).Unlock()
	if !*consumerClosed.of(l.c) && l.Store() != nil {
		f(l)
	}
}

// Name is that of the consumer.
func (l Ledger) Name() string { return *consumerName.of(l.c) }

// Config must not be changed.
func (l Ledger) Config() *server.ConsumerConfig { return consumerConfig.of(l.c) }

// Store has the replicated state.
func (l Ledger) Store() server.ConsumerStore { return *consumerStore.of(l.c) }

// Term returns 0 unless this replica leads.
func (l Ledger) Term() uint64 {
	if !consumerLeader.of(l.c).Load() {
		return 0
	}
	return *consumerTerm.of(l.c)
}

// Pending returns the leader's unacknowledged messages.
func (l Ledger) Pending() map[uint64]*server.Pending { return *consumerPending.of(l.c) }

// Overdue reports whether a pending message only waits for a client to take it again.
func (l Ledger) Overdue(seq uint64) bool { return onRedeliverQueue(l.c, seq) }

// Redelivered reports whether the leader has counted a second delivery of a message, and no ack since.
func (l Ledger) Redelivered(seq uint64) bool { return (*consumerRedelivered.of(l.c))[seq] > 0 }

// Listing reports whether a consumer with the policy last_per_subject is still at its first messages.
func (l Ledger) Listing() bool { return len(*l.skipList()) > 0 }

func (l Ledger) skipList() *[]uint64 {
	if list := *consumerSkipList.of(l.c); list != nil {
		return skipListSeqs.of(list)
	}
	return new([]uint64)
}

// PassListed drops the next of those messages while they are gone. The last one stays: it ends the list.
func (l Ledger) PassListed(gone func(seq uint64) bool) {
	for list := l.skipList(); len(*list) > 1 && gone((*list)[0]); {
		*list = (*list)[1:]
	}
}

// Wake has the leader look for messages to deliver.
func (l Ledger) Wake() { signalNewMessages(l.c) }

// Recount takes num_pending from the stream's store. It returns false, and leaves the count, while [Ledger.Listing].
// After that the consumer delivers all messages, but the server would count one for each subject.
func (l Ledger) Recount() bool {
	if l.Listing() {
		return false
	}
	policy := &l.Config().DeliverPolicy
	own := *policy
	*policy = server.DeliverAll
	_, _ = streamNumPending(l.c) // after an error the count stays
	*policy = own
	return true
}

// Undelivered is the leader's count for num_pending.
func (l Ledger) Undelivered() int64 { return *consumerUndelivered.of(l.c) }

// Floor points to the leader's ack floor.
func (l Ledger) Floor() *uint64 { return consumerFloor.of(l.c) }

// FirstPending returns the highest number if nothing is pending.
func (l Ledger) FirstPending() uint64 {
	first := uint64(math.MaxUint64)
	for seq := range l.Pending() {
		first = min(first, seq)
	}
	return first
}

// LowerFloor puts the ack floor before all pending messages. While a paced consumer holds a message back, the last
// ack moves the floor past that one too. The server would never deliver it again, and ignore its ack of the policy all.
func (l Ledger) LowerFloor() { *l.Floor() = min(*l.Floor(), l.FirstPending()-1) }

// Forget takes a pending message out of the leader's memory, and leaves the stores alone. It returns
// the consumer's part of the advisory.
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

// Announce publishes an advisory.
func (l Ledger) Announce(a server.JSConsumerDeliveryTerminatedAdvisory) {
	sendConsumerAdvisory(l.c, server.JSAdvisoryConsumerMsgTerminatedPre+"."+a.Stream+"."+a.Consumer, a)
}

// cumulativeStore is the store of a server before 2.15.4, which has only one kind of ack.
type cumulativeStore interface {
	UpdateAcks(delivery, seq uint64) error
}

// selectiveStore is that of later servers.
type selectiveStore interface {
	UpdateAcks(delivery, seq uint64, onlyThis bool) error
}

// Ack writes an ack to the stores of all replicas.
func (l Ledger) Ack(delivery, seq uint64) {
	if l.replicated() {
		proposeToConsumer(l.c, binary.AppendUvarint(binary.AppendUvarint([]byte{opAck}, delivery), seq))
	} else {
		l.AckHere(delivery, seq)
	}
}

// AckHere writes an ack to this replica's store. For a message that is not pending it ends the count of redeliveries.
func (l Ledger) AckHere(delivery, seq uint64) {
	switch store := any(l.Store()).(type) {
	case cumulativeStore:
		_ = store.UpdateAcks(delivery, seq)
	case selectiveStore:
		_ = store.UpdateAcks(delivery, seq, false)
	}
}

func (l Ledger) replicated() bool {
	return *consumerRaft.of(l.c) != nil && !*consumerLocal.of(l.c)
}

// Postpone tells the stores of all replicas when the ack wait of a pending message begins. It does nothing while
// a reset is on its way: after that, the stores would take it for a delivery, and pass the messages before it.
func (l Ledger) Postpone(delivery, seq uint64, until int64) {
	if !resetIsPending(l.c) {
		updateDelivered(l.c, delivery, seq, 1, until)
	}
}

// BeforeAckWait has the leader call f before it looks for overdue acks, until its term ends.
func (l Ledger) BeforeAckWait(f func(Ledger)) {
	timer, due, term := consumerTimer.of(l.c), consumerDue.of(l.c), l.Term()
	if *timer == nil {
		*due = time.Now().Add(time.Hour) // the next delivery brings it forward
	} else {
		(*timer).Stop()
	}
	*timer = time.AfterFunc(time.Until(*due), func() {
		l.Locked(f)
		checkPending(l.c) // it drops the timer if nothing is pending
		l.Locked(func(l Ledger) {
			if l.Term() == term {
				l.BeforeAckWait(f)
			}
		})
	})
}

// RestartAckWait looks for unacknowledged messages of an account that were delivered after the given
// time. Their ack wait begins again now. It returns how many there were.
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
