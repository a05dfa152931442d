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
// In consumer.loopAndGatherMsgs, nats-server takes the next message, and then releases the consumer's lock to wait.
// During the delay it has already advanced past the message, but has not yet recorded it as pending. A purge
// (consumer.purge) or the ack of another message (consumer.processAckMsg) in that interval makes the server treat the
// delayed message as done, so that it is skipped or never redelivered. The consumer's store therefore corrects each
// update before it is saved (seam.Ledger.ProtectDelayed), and the leader's ack floor is corrected before the server
// acts on it. In an interest stream, a hidden consumer also keeps the message from being removed; see standin.go.
//
// If the delayed message is a redelivery and a client acknowledges it during the delay, the server still sends it. That
// redelivery is withdrawn.
//
// A consumer's leader has its delivery state twice: in memory, and in its replicated consumer store. A seam.Ledger
// gives access to both.

// needsPacingFix reports whether the consumer is paced and the workaround is on.
func (s *stream) needsPacingFix(consumer seam.Ledger) bool {
	return isPaced(consumer.Config()) && s.workarounds.On(workaround.PacedSkip)
}

func isPaced(c *server.ConsumerConfig) bool {
	return c.ReplayPolicy == server.ReplayOriginal || c.RateLimit > 0
}

// checkPacedDelivery runs just before a paced consumer sends a message. A leader never delays its first delivery, so
// this also protects the consumer in time for its first delay.
func (s *stream) checkPacedDelivery(d seam.Delivery) {
	if ackedMeanwhile := d.Count > 1 && !d.Redelivered(d.Seq); ackedMeanwhile { // an ack clears the redelivery count
		s.workarounds.Count(workaround.PacedSkip)
		d.Withdraw()
		s.reapplyAcks(d.Ledger)
	}
	s.hookPaced(d.Ledger)
	// Only the delayed message can have got below the floor. Looking at all pending messages would make each delivery
	// slower than the last.
	if d.Config().AckPolicy != server.AckNone && *d.AckFloor() >= d.Seq {
		s.lowerAckFloor(d.Ledger)
	}
}

// protectPaced corrects a locked, paced consumer's leader, and installs the hooks that keep it correct.
func (s *stream) protectPaced(consumer seam.Ledger) {
	s.hookPaced(consumer)
	if consumer.Term() != 0 && consumer.Config().AckPolicy != server.AckNone && floorPassesSentMessages(consumer) {
		s.lowerAckFloor(consumer) // a purge and the ack wait timer both drop the pending messages below the floor
	}
}

// floorPassesSentMessages reports whether the leader's ack floor is above the last delivery in its store. Otherwise
// checkPacedDelivery has already corrected the floor, and each removal is spared a search of all pending messages.
func floorPassesSentMessages(consumer seam.Ledger) bool {
	stored, err := consumer.Store().BorrowState()
	return err != nil || stored == nil || *consumer.AckFloor() > stored.Delivered.Stream
}

// hookPaced installs the hooks in a leader's store and in its ack wait timer.
func (s *stream) hookPaced(consumer seam.Ledger) {
	if consumer.Term() == 0 { // a follower
		return
	}
	consumer.ProtectDelayed(func(seq uint64) bool {
		delayed := s.mayDeliver(consumer.Config(), seq)
		s.workarounds.CountIf(delayed, workaround.PacedSkip)
		return delayed
	})
	if consumer.Config().AckPolicy != server.AckNone {
		consumer.BeforeAckWait(s.fixPacedState)
	}
}

// fixPacedState corrects the acks and the ack floor in the leader's memory.
func (s *stream) fixPacedState(consumer seam.Ledger) {
	s.reapplyAcks(consumer)
	s.lowerAckFloor(consumer)
}

// lowerAckFloor moves the leader's ack floor back below its first pending message.
func (s *stream) lowerAckFloor(consumer seam.Ledger) {
	// Count, for the metrics, only the calls in which the floor really moves.
	s.workarounds.CountIf(*consumer.AckFloor() >= consumer.FirstPending(), workaround.PacedSkip)
	consumer.LowerAckFloor()
}

// reapplyAcks acks again each message that a client acked while its redelivery was being delayed. The
// delayed redelivery makes the message pending again, but only in the leader's memory and as if it
// were a first delivery.
func (s *stream) reapplyAcks(consumer seam.Ledger) {
	state, err := consumer.Store().State()
	if err != nil {
		return
	}
	for _, seq := range slices.Sorted(maps.Keys(state.Redelivered)) {
		pendingOnlyInMemory := state.Pending[seq] == nil && consumer.Pending()[seq] != nil
		if !pendingOnlyInMemory || consumer.Redelivered(seq) {
			continue
		}
		s.workarounds.Count(workaround.PacedSkip)
		// AckOnAllReplicas also clears the redelivery count in the stores.
		consumer.AckOnAllReplicas(consumer.DropPending(seq).ConsumerSeq, seq)
	}
}
