package calls

import (
	"maps"
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file has the workaround PacedSkip. A paced consumer is one that delays deliveries, because it
// has a rate limit or the replay policy "original".
//
// During the delay, nats-server has already advanced past the delayed message, but has not yet
// recorded it as pending. A purge or the ack of another message in that interval makes the server
// treat the delayed message as done, so that it is skipped or never redelivered. The functions here
// correct the leader's state afterwards. In an interest stream, a stand-in also keeps the message from
// being removed; see standin.go.

// needsPacingFix reports whether the consumer is paced and the workaround is on.
func (s *stream) needsPacingFix(c seam.Ledger) bool {
	return isPaced(c.Config()) && s.workarounds.On(workaround.PacedSkip)
}

func isPaced(c *server.ConsumerConfig) bool {
	return c.ReplayPolicy == server.ReplayOriginal || c.RateLimit > 0
}

// undoFalseDelivery corrects the leader's store after a purge has recorded the delayed message as
// delivered. The symptom is that the delivered stream sequence has advanced while the consumer
// sequence has not.
func (l *consumerLeader) undoFalseDelivery(s *stream) {
	state, err := l.Store().State()
	if err != nil || l.Term() != l.term {
		return
	}
	delivered := &state.Delivered
	noNewDelivery := delivered.Consumer > 0 && delivered.Consumer == l.lastDelivered.Consumer
	if noNewDelivery && delivered.Stream > l.lastDelivered.Stream {
		delayed, err := seam.Read(s.store.LoadMsg(delivered.Stream, nil))
		matches := func(filter string) bool { return server.SubjectsCollide(filter, delayed.Subject) }
		unreadable := err != nil && !seam.IsAbsent(err)
		if unreadable || err == nil && slices.ContainsFunc(exclusiveFilters(*l.Config()), matches) {
			s.workarounds.Count(workaround.PacedSkip)
			delivered.Stream--
			state.AckFloor.Stream = min(state.AckFloor.Stream, delivered.Stream)
			_ = l.Store().ForceUpdate(state) // fails if the message is pending, and so was really delivered
		}
	}
	l.lastDelivered = state.Delivered
}

func (s *stream) fixPacedState(c seam.Ledger) {
	s.reapplyAcks(c)
	s.lowerFloor(c)
}

// lowerFloor moves the leader's ack floor back below its first pending message.
func (s *stream) lowerFloor(c seam.Ledger) {
	s.workarounds.CountIf(*c.AckFloor() >= c.FirstPending(), workaround.PacedSkip)
	c.LowerAckFloor()
}

// reapplyAcks acks again each message that a client acked while its redelivery was being delayed. The
// delayed redelivery makes the message pending again, but only in the leader's memory and as if it
// were a first delivery.
func (s *stream) reapplyAcks(c seam.Ledger) {
	state, err := c.Store().State()
	if err != nil {
		return
	}
	for _, seq := range slices.Sorted(maps.Keys(state.Redelivered)) {
		if state.Pending[seq] != nil || c.Pending()[seq] == nil || c.Redelivered(seq) {
			continue
		}
		s.workarounds.Count(workaround.PacedSkip)
		c.AckOnAllReplicas(c.DropPending(seq).ConsumerSeq, seq) // also clears the redelivery count in the stores
	}
}
