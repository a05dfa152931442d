package calls

import (
	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// forgetRedeliveries removes the acknowledged messages that a store of the ack policy all counts as redelivered.
//
// A replica that starts applies its Raft log to a store that has some of it already. It notes a redelivery again,
// and ignores the later ack that covered it. An interest stream then keeps the message as a failed job.
func (s *stream) forgetRedeliveries(c seam.Ledger) {
	config := c.Config()
	if config.AckPolicy != server.AckAll {
		return
	}
	state, err := c.Store().State()
	if err != nil || state.Redelivered[state.AckFloor.Stream] > 0 { // no ack has moved that floor
		return
	}
	for seq, again := range state.Redelivered {
		failed := config.MaxDeliver > 0 && again >= uint64(config.MaxDeliver)
		if seq < state.AckFloor.Stream && state.Pending[seq] == nil && !failed {
			s.set.Count(workaround.RedeliveredStays)
			c.AckHere(0, seq)
		}
	}
}
