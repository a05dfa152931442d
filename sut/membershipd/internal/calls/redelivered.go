package calls

import (
	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// clearStaleRedeliveries removes the redelivery counts of acked messages from the local store of a
// consumer with the ack policy "all" (workaround StaleRedeliveryCount).
//
// A restarting replica replays its Raft log onto a store that already contains some of the entries. It
// records a redelivery again, but ignores the later ack that covered it. An interest stream would then
// keep the message as if it had reached max_deliver; see interest.go.
func (s *stream) clearStaleRedeliveries(c seam.Ledger) {
	config := c.Config()
	if config.AckPolicy != server.AckAll {
		return
	}
	state, err := c.Store().State()
	// If the message at the ack floor still has a count, it was not an ack that moved the floor there.
	if err != nil || state.Redelivered[state.AckFloor.Stream] > 0 {
		return
	}
	for seq, redeliveries := range state.Redelivered {
		reachedMaxDeliver := config.MaxDeliver > 0 && redeliveries >= uint64(config.MaxDeliver)
		if seq < state.AckFloor.Stream && state.Pending[seq] == nil && !reachedMaxDeliver {
			s.workarounds.Count(workaround.StaleRedeliveryCount)
			c.AckLocally(0, seq) // the message is not pending, so this only clears its count
		}
	}
}
