package calls

import (
	"maps"
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// paced reports whether a consumer needs this workaround.
func (s *stream) paced(c seam.Ledger) bool {
	return paces(c.Config()) && s.set.On(workaround.PacedSkip)
}

func paces(c *server.ConsumerConfig) bool {
	return c.ReplayPolicy == server.ReplayOriginal || c.RateLimit > 0
}

// keepHeld corrects the store of a paced leader, in which a purge notes the message held back as delivered.
// It shows as a step in the stream without a delivery.
func (l *leader) keepHeld(s *stream) {
	state, err := l.Store().State()
	if err != nil || l.Term() != l.term {
		return
	}
	if at := &state.Delivered; at.Consumer > 0 && at.Consumer == l.stored.Consumer && at.Stream > l.stored.Stream {
		held, err := seam.Read(s.store.LoadMsg(at.Stream, nil))
		selects := func(filter string) bool { return server.SubjectsCollide(filter, held.Subject) }
		unreadable := err != nil && !seam.IsAbsent(err)
		if unreadable || err == nil && slices.ContainsFunc(jobsOf(*l.Config()), selects) {
			s.set.Count(workaround.PacedSkip)
			at.Stream--
			state.AckFloor.Stream = min(state.AckFloor.Stream, at.Stream)
			_ = l.Store().ForceUpdate(state) // it refuses if the message is pending
		}
	}
	l.stored = state.Delivered
}

func (s *stream) mendPending(c seam.Ledger) {
	s.keepAcks(c)
	s.lowerFloor(c)
}

func (s *stream) lowerFloor(c seam.Ledger) {
	s.set.CountIf(*c.Floor() >= c.FirstPending(), workaround.PacedSkip)
	c.LowerFloor()
}

// keepAcks ends the wait for a message that was acknowledged while a paced consumer held its redelivery back. That
// delivery makes it pending again, for the leader alone and as if it were the first.
func (s *stream) keepAcks(c seam.Ledger) {
	state, err := c.Store().State()
	if err != nil {
		return
	}
	for _, seq := range slices.Sorted(maps.Keys(state.Redelivered)) {
		if state.Pending[seq] != nil || c.Pending()[seq] == nil || c.Redelivered(seq) {
			continue
		}
		s.set.Count(workaround.PacedSkip)
		c.Ack(c.Forget(seq).ConsumerSeq, seq) // the stores count it as redelivered
	}
}
