package seam

import (
	"maps"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// This file protects the state of a paused consumer whose stream replica has lost its first messages.
//
// A consumer leader, even a paused one, drops its pending messages below the stream's first sequence, as if a client
// had acknowledged them (the server's checkPending and checkAckFloor). If the replica has only lost those messages, a
// resync brings them back, but the consumer would never redeliver them. The drop cannot be undone afterwards: a
// consumer that moves to another node has a Raft group, and the drop reaches the new node through the Raft log.
//
// The server only drops what is in the leader's memory. So the pause withholds those messages from the memory, and
// keeps them in the consumer's store, from which the server copies the state to other nodes. A client's ack still
// reaches the store. At the end of the pause the messages return to the memory. If they are really gone, the server
// drops them then.
//
// For example, messages 1 to 5 are pending, and the damaged replica starts at 4. The leader sees only 4 and 5, and has
// nothing to drop. A client acknowledges 2. After the resync the leader redelivers 1, 3, 4 and 5.
//
// The daemon pauses such a consumer until its stream replica has been checked or resynced, and renews the pause
// periodically (consumer_pauses.go). A [Ledger] wraps the server's consumer, l.c, whose lock must be held to use it. An
// expression such as *consumerPending.of(l.c) is an unexported field of that consumer.

// A withholding says which pending messages the leader's memory may lack.
type withholding struct {
	stream *stream
	below  uint64 // the highest first sequence that the stream replica has had during the pause
}

// withholdLost takes the pending messages that the stream replica lacks out of the leader's memory, and keeps later
// elections from loading them.
func (l Ledger) withholdLost(s *stream) {
	firstSeq := streamState(s).FirstSeq
	stored, err := l.Store().BorrowState()
	if err != nil || stored == nil || stored.Delivered.Consumer == 0 || stored.AckFloor.Stream+1 >= firstSeq {
		return // the server has nothing to drop
	}
	hooks := l.hookStore()
	if w := hooks.withheld.Load(); w == nil || w.below < firstSeq {
		hooks.withheld.Store(&withholding{stream: s, below: firstSeq})
	}
	deleteBelow(l.Pending(), firstSeq)
}

// State is where a new leader gets its memory from. It leaves out only the withheld messages that the stream replica
// still lacks: the server also removes a message from an interest stream if this state says that it is not pending.
func (s *hookedStore) State() (*server.ConsumerState, error) {
	state, err := s.ConsumerStore.State()
	if w := s.withheld.Load(); w != nil && err == nil {
		deleteBelow(state.Pending, min(w.below, streamState(w.stream).FirstSeq))
	}
	return state, err
}

// complete adds the store's withheld messages to a copy of the leader's memory. The leader's ack floor may be wrong in
// both directions: it passes withheld messages that are still pending, and an ack of a withheld message does not
// move it.
func (w *withholding) complete(memory server.ConsumerState, stored *server.ConsumerState) *server.ConsumerState {
	if stored.AckFloor.Stream+1 < w.below || stored.AckFloor.Stream > memory.AckFloor.Stream {
		memory.AckFloor = stored.AckFloor
	}
	memory.Pending = addBelow(memory.Pending, stored.Pending, w.below)
	memory.Redelivered = addBelow(memory.Redelivered, stored.Redelivered, w.below)
	return &memory
}

// returnWithheld ends the withholding, and gives the withheld messages back to the leader.
func (l Ledger) returnWithheld() {
	hooks, wrapped := (*consumerStore.of(l.c)).(*hookedStore)
	if !wrapped {
		return
	}
	w := hooks.withheld.Swap(nil)
	if w == nil || l.Term() == 0 { // a follower loads its memory from the store when it is elected
		return
	}
	stored, err := l.Store().State()
	if err != nil { // the consumer is closing
		return
	}
	state := w.complete(server.ConsumerState{
		AckFloor:    server.SequencePair{Consumer: *consumerDeliveryFloor.of(l.c), Stream: *consumerAckFloor.of(l.c)},
		Pending:     l.Pending(),
		Redelivered: *consumerRedelivered.of(l.c),
	}, stored)
	*consumerPending.of(l.c), *consumerRedelivered.of(l.c) = state.Pending, state.Redelivered
	*consumerAckFloor.of(l.c), *consumerDeliveryFloor.of(l.c) = state.AckFloor.Stream, state.AckFloor.Consumer
	if len(state.Pending) == 0 {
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

func deleteBelow(pending map[uint64]*server.Pending, limit uint64) {
	maps.DeleteFunc(pending, func(seq uint64, _ *server.Pending) bool { return seq < limit })
}

// addBelow returns a copy of base that also has the entries of extra whose sequences are below limit.
func addBelow[V any](base, extra map[uint64]V, limit uint64) map[uint64]V {
	merged := make(map[uint64]V, len(base))
	for seq, value := range extra {
		if seq < limit {
			merged[seq] = value
		}
	}
	maps.Copy(merged, base)
	return merged
}
