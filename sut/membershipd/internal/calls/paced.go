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
// delayed message as done, so that it is skipped or never redelivered. The functions here correct the leader's state
// afterwards. In an interest stream, a hidden consumer also keeps the message from being removed; see standin.go.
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

// fixPacedAfterRemoval corrects a locked, paced consumer's leader after messages were removed from the stream. If the
// removal is a purge, the server has yet to update the consumer, so the store is corrected again afterwards.
func (s *stream) fixPacedAfterRemoval(consumer seam.Ledger) {
	l := s.consumerLeaderOf(consumer)
	if l == nil {
		return
	}
	l.undoFalseDelivery(s)
	s.lowerAckFloor(consumer) // a purge acknowledges the pending messages below it
	go s.afterPurge(consumer, func() { l.undoFalseDelivery(s) })
}

// undoFalseDelivery corrects the leader's store after a purge has recorded the delayed message as
// delivered. The symptom is that the delivered stream sequence has advanced while the consumer
// sequence has not.
func (l *consumerLeader) undoFalseDelivery(s *stream) {
	state, err := l.Store().State()
	if err != nil || l.Term() != l.term { // l is valid for one Raft term only
		return
	}
	delivered := &state.Delivered
	noNewDelivery := delivered.Consumer > 0 && delivered.Consumer == l.lastDelivered.Consumer
	if noNewDelivery && delivered.Stream > l.lastDelivered.Stream {
		if l.mayStillDeliver(s, delivered.Stream) {
			s.workarounds.Count(workaround.PacedSkip)
			delivered.Stream--
			state.AckFloor.Stream = min(state.AckFloor.Stream, delivered.Stream)
			_ = l.Store().ForceUpdate(state) // fails if the message is pending, and so was really delivered
		}
	}
	l.lastDelivered = state.Delivered
}

// mayStillDeliver reports whether a message is stored and matches the consumer's filters. A message that cannot be read
// counts as matching.
func (l *consumerLeader) mayStillDeliver(s *stream, seq uint64) bool {
	msg, err := seam.Read(s.store.LoadMsg(seq, nil))
	if err != nil {
		return !seam.IsAbsent(err)
	}
	matches := func(filter string) bool { return server.SubjectsCollide(filter, msg.Subject) }
	return slices.ContainsFunc(exclusiveFilters(*l.Config()), matches)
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
