package calls

import (
	"maps"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file keeps a consumer's ack waits correct across a leader election (workaround AckWait).
//
// For each pending message, nats-server writes the message's publish time to the consumer stores, not
// its delivery time. Only the leader's memory has the delivery time. If a message was published an
// hour ago and delivered a second ago, a new leader therefore finds its ack wait expired and
// redelivers it at once.
//
// A seam.Ledger is the delivery state of a local consumer replica, and a consumerLeader embeds the Ledger of a consumer
// that this node leads. In a server.Pending, Sequence is the consumer sequence of the delivery, and Timestamp is the
// start of the ack wait in Unix nanoseconds.

// replicateAckWaitAfter is how long a message must be pending before its delivery time is replicated.
// Most messages are acked sooner, and so cause no extra write.
const replicateAckWaitAfter = time.Second

// replicateAckWaits writes to all replicas the delivery times that have become older than
// replicateAckWaitAfter since the last call.
func (l *consumerLeader) replicateAckWaits(s *stream) {
	until := time.Now().Add(-replicateAckWaitAfter).UnixNano()
	for seq, p := range l.Pending() {
		newlyDue := l.ackWaitsSyncedUpTo < p.Timestamp && p.Timestamp <= until
		if newlyDue && !l.AwaitsRedelivery(seq) {
			s.workarounds.Count(workaround.AckWait)
			l.SetAckWaitStart(p.Sequence, seq, p.Timestamp)
		}
	}
	l.ackWaitsSyncedUpTo = until
}

// restartAckWaits corrects a new leader's store before the server loads it. A pending message that
// still has its publish time was delivered too recently for replicateAckWaits, so its ack wait starts
// now.
func (s *stream) restartAckWaits(c seam.Ledger) {
	state, err := c.Store().State()
	if err != nil {
		return // the server reads the state next, and reports the error
	}
	now := time.Now().UnixNano()
	for _, seq := range slices.Sorted(maps.Keys(state.Pending)) { // sorted, so that each block is loaded once
		p := state.Pending[seq]
		if msg, err := seam.Read(s.store.LoadMsg(seq, nil)); err == nil && msg.Time == p.Timestamp {
			s.workarounds.Count(workaround.AckWait)
			// With a delivery count of 1, the store changes only the timestamp of a pending message.
			_ = c.Store().UpdateDelivered(p.Sequence, seq, 1, now) // cannot fail
		}
	}
}
