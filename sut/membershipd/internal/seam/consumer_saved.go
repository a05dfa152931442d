package seam

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// This file protects the state of a paused consumer whose stream replica has lost its first messages.
//
// When a consumer takes the lead, even a paused one, the server drops its pending messages below the stream's first
// sequence and raises its ack floor. If the replica has only lost those messages, a resync brings them back, but the
// consumer would never redeliver them. So the pause saves the state beforehand. It repairs the consumer's store at
// each renewal, since a move copies the state from there, and the leader's memory at the end. If the messages are
// really gone, the server then drops them again.

// savedState is a consumer's state from the start of its pause. It is zero if the server has nothing to drop.
type savedState struct {
	state    *server.ConsumerState
	firstSeq uint64 // of the stream replica at that time
}

func saveState(c *consumer, firstSeq uint64) (saved savedState) {
	Ledger{c}.Locked(func(l Ledger) {
		state, err := l.Store().State()
		if err == nil && state.Delivered.Consumer > 0 && state.AckFloor.Stream+1 < firstSeq {
			saved = savedState{state: state, firstSeq: firstSeq}
		}
	})
	return saved
}

// current returns the state in the consumer's store. It returns nil if nothing was saved, or if the saved state is
// outdated, as after a reset or a delivery by another leader.
func (s savedState) current(l Ledger) *server.ConsumerState {
	if s.state == nil {
		return nil
	}
	state, err := l.Store().State()
	if err != nil || state.Delivered != s.state.Delivered {
		return nil
	}
	return state
}

// restoreStore puts the dropped messages back into the store of a leader. It keeps the acks of all later messages.
func (s savedState) restoreStore(l Ledger) {
	state := s.current(l)
	if state == nil || l.Term() == 0 {
		return
	}
	dropped := false
	for seq, pending := range s.state.Pending {
		if seq >= s.firstSeq || state.Pending[seq] != nil {
			continue
		}
		dropped = true
		state.Pending = withEntry(state.Pending, seq, new(*pending))
		if redeliveries := s.state.Redelivered[seq]; redeliveries > 0 {
			state.Redelivered = withEntry(state.Redelivered, seq, redeliveries)
		}
	}
	if dropped {
		state.AckFloor = s.state.AckFloor
		// Only ForceUpdate lowers the ack floor, but it skips the file while the store is still writing the damaged
		// state. Update schedules another write. If either fails, the store has closed or cannot write at all.
		_ = l.Store().ForceUpdate(state)
		_ = l.Store().Update(state)
	}
}

// restoreLeader makes a leader continue from the state in its store, as after an election.
func (s savedState) restoreLeader(l Ledger) {
	state := s.current(l)
	if state == nil || l.Term() == 0 {
		return
	}
	*consumerPending.of(l.c), *consumerRedelivered.of(l.c) = state.Pending, state.Redelivered
	*consumerFloor.of(l.c), *consumerDeliveryFloor.of(l.c) = state.AckFloor.Stream, state.AckFloor.Consumer
	if len(state.Pending) == 0 {
		return
	}
	*consumerDue.of(l.c) = time.Now()
	if timer := consumerTimer.of(l.c); *timer != nil {
		(*timer).Reset(0)
	} else {
		*timer = time.AfterFunc(0, func() { checkPending(l.c) })
	}
}

func withEntry[V any](m map[uint64]V, seq uint64, value V) map[uint64]V {
	if m == nil {
		m = map[uint64]V{}
	}
	m[seq] = value
	return m
}
