package seam

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// This file protects the state of a paused consumer whose stream replica has lost its first messages.
//
// When a consumer takes the lead, even a paused one, the server's (*consumer).checkPending drops its pending messages
// below the stream's first sequence and raises its ack floor. If the replica has only lost those messages, a resync
// brings them back, but the consumer would never redeliver them. So the pause saves the state beforehand. At each
// renewal it repairs the consumer's store, because the server copies the state from there if it moves the consumer to
// other nodes. At the end it repairs the leader's memory. If the messages are really gone, the server then drops them
// again.
//
// Clients can still acknowledge these messages during the pause, and an ack takes a message out of the store just as
// the drop does. Two facts tell them apart: the server drops all of the messages at once, and it does so once each
// time the consumer takes the lead.
//
// For example, messages 1 to 3 are pending, and the damaged replica starts at 4. The new leader drops all three, and
// restoreStore puts them back. If a client then acks them, that happens in the same leadership, and is kept.
//
// The daemon pauses such a consumer until its stream replica has been checked or resynced, and renews the pause
// periodically (consumer_pauses.go). A [Ledger] wraps the server's consumer, l.c, whose lock must be held to use it. An
// expression such as *consumerQuit.of(l.c) is an unexported field of that consumer.

// savedState is the latest undamaged state of a paused consumer. It is zero if the server has nothing to drop.
type savedState struct {
	state     *server.ConsumerState
	firstSeq  uint64    // of the stream replica at the start of the pause
	lastAckAt time.Time // the time of the consumer's latest ack, as of the previous renewal

	// repairedLeadership is the quit channel of the leadership whose drop has been undone. The term would not do: a
	// consumer without a Raft group has term 1, and so may the first leader of its new group.
	repairedLeadership chan struct{}
}

// saveState returns the consumer's stored state if its ack floor leaves a gap below the stream's first sequence.
func saveState(c *consumer, firstSeq uint64) (saved savedState) {
	Ledger{c}.WithLock(func(l Ledger) {
		state, err := l.Store().State()
		if err == nil && state.Delivered.Consumer > 0 && state.AckFloor.Stream+1 < firstSeq {
			saved = savedState{state: state, firstSeq: firstSeq}
		}
	})
	return saved
}

// storedState returns the state in the consumer's store. It returns nil if nothing was saved, or if the saved state is
// outdated, as after a reset or a delivery by another leader.
func (s *savedState) storedState(l Ledger) *server.ConsumerState {
	if s.state == nil {
		return nil
	}
	state, err := l.Store().State()
	if err != nil || state.Delivered != s.state.Delivered {
		return nil
	}
	return state
}

// restoreStore puts the dropped messages back into the store of a leader. If the server has dropped nothing, it saves
// the store's state instead, so that a later repair keeps the acks that have arrived since.
func (s *savedState) restoreStore(l Ledger) {
	stored := s.storedState(l)
	if stored == nil {
		return
	}
	// The server makes a new quit channel each time the consumer takes the lead, so the channel identifies a
	// leadership.
	leadership, lastAckAt := *consumerQuit.of(l.c), *consumerLastAck.of(l.c)
	ackedSinceRepair := leadership != nil && leadership == s.repairedLeadership && !lastAckAt.Equal(s.lastAckAt)
	s.lastAckAt = lastAckAt
	nothingToDrop := !s.hasLostPending(s.state)
	notDropped := s.hasLostPending(stored) // a drop would have taken all of them
	if ackedSinceRepair || nothingToDrop || notDropped {
		s.state = stored
		return
	}
	if l.Term() == 0 { // a follower
		return
	}
	s.undoDrop(l, stored)
	s.repairedLeadership = leadership
}

// undoDrop adds the dropped pending messages and the saved ack floor to stored, the store's current state, and writes
// the result to the store.
func (s *savedState) undoDrop(l Ledger, stored *server.ConsumerState) {
	for seq, pending := range s.state.Pending {
		if seq >= s.firstSeq {
			continue
		}
		stored.Pending = withEntry(stored.Pending, seq, new(*pending))
		if redeliveries := s.state.Redelivered[seq]; redeliveries > 0 {
			stored.Redelivered = withEntry(stored.Redelivered, seq, redeliveries)
		}
	}
	stored.AckFloor = s.state.AckFloor
	// Only ForceUpdate lowers the ack floor, but it skips the file while the store is still writing the damaged
	// state. Update schedules another write. If either fails, the store has closed or cannot write at all.
	_ = l.Store().ForceUpdate(stored)
	_ = l.Store().Update(stored)
}

// hasLostPending reports whether a state has a pending message below the replica's first sequence.
func (s *savedState) hasLostPending(state *server.ConsumerState) bool {
	for seq := range state.Pending {
		if seq < s.firstSeq {
			return true
		}
	}
	return false
}

// restoreLeader makes a leader continue from the state in its store, as the server's (*consumer).applyState does after
// an election. The delivered sequences need no update, because the drop does not change them.
func (s *savedState) restoreLeader(l Ledger) {
	stored := s.storedState(l)
	if stored == nil || l.Term() == 0 { // the term is 0 on a follower
		return
	}
	*consumerPending.of(l.c), *consumerRedelivered.of(l.c) = stored.Pending, stored.Redelivered
	*consumerAckFloor.of(l.c), *consumerDeliveryFloor.of(l.c) = stored.AckFloor.Stream, stored.AckFloor.Consumer
	if len(stored.Pending) == 0 {
		return
	}
	// Make the server check now which ack waits have expired.
	*consumerAckTimerEnd.of(l.c) = time.Now()
	if timer := consumerAckTimer.of(l.c); *timer != nil {
		(*timer).Reset(0)
	} else {
		*timer = time.AfterFunc(0, func() { checkPending(l.c) })
	}
}

// withEntry sets m[seq] and returns m, which it allocates if it is nil.
func withEntry[V any](m map[uint64]V, seq uint64, value V) map[uint64]V {
	if m == nil {
		m = map[uint64]V{}
	}
	m[seq] = value
	return m
}
