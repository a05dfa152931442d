package model

import (
	"slices"

	"github.com/unibus/unibus/reports/history"
)

// This file finds the publishes that may have been stored at a sequence that no client saw. They are called unplaced.
//
// A stream has an entry for each sequence up to the highest that any client saw. A publish that timed out may have
// filled an entry whose publish is unknown, or may be in the tail, after the last entry. Either way it can count toward
// a limit. For example, with max_msgs 2 and the acked messages 1 and 2, a third publish that timed out may have evicted
// message 1. If the model forgot that publish, it would report message 1 as lost.

// findUnplaced sets s.unplacedPublishes, and s.unknownTailSince, the time from which the stream may have a tail.
func (s *stream) findUnplaced() {
	last := s.firstSeq() - 1
	var unexplained []*entry
	for _, e := range s.entries {
		last = e.seq
		if e.publish == nil {
			unexplained = append(unexplained, e)
		}
	}
	tailFrom := s.earliestTail(last)
	s.unknownTailSince = forever
	if s.mayHaveUnpublished() { // for example, mirrored or scheduled messages
		s.unknownTailSince = tailFrom
	}

	// effectDeadline is normally the last time at which a call can take effect. But a publish can arrive later: TCP may
	// retransmit what a client wrote before an outage for as long again as the outage lasted, even on a closed
	// connection. Allow that only for the sequences that replicas report in the tail and no timely publish explains.
	candidates := s.publishesWithoutSequence()
	inTimeForTail := func(c *call) bool { return c.effectDeadline >= tailFrom }
	lateSeqs := s.maxReplicaSeqsAfter(last)
	for _, c := range candidates {
		if inTimeForTail(c) && lateSeqs > 0 {
			lateSeqs--
		}
	}

	for _, c := range candidates {
		switch {
		case inTimeForTail(c):
			s.unknownTailSince = min(s.unknownTailSince, max(c.applied.From, tailFrom))
		case lateSeqs > 0 && c.answeredAt == forever: // it may have arrived late
			s.unknownTailSince = min(s.unknownTailSince, tailFrom)
			lateSeqs--
		case !slices.ContainsFunc(unexplained, func(e *entry) bool { return e.stored.Overlaps(c.window()) }):
			continue // c is neither in the tail nor in an entry, so it was not stored
		}
		s.unplacedPublishes = append(s.unplacedPublishes, c)
	}
	s.checkSequenceGaps(unexplained)
}

// earliestTail returns a time before which the stream cannot have stored a message after last, the sequence of its last
// entry.
func (s *stream) earliestTail(last uint64) int64 {
	t := s.alive.From
	if n := len(s.entries); n > 0 {
		t = s.entries[n-1].stored.From
	}
	for _, r := range s.reads {
		if r.upToDate && r.state != nil && r.state.Last <= last { // a stream info from the leader showed no tail
			t = max(t, r.applied.From)
		}
	}
	return t
}

// publishesWithoutSequence returns the publishes that may have been stored, but that neither an ack nor an entry links
// to a sequence.
func (s *stream) publishesWithoutSequence() []*call {
	placed := map[*history.Op]bool{}
	for _, e := range s.entries {
		if e.publish != nil {
			placed[e.publish.Op] = true
		}
	}
	return slices.DeleteFunc(s.allCalls(), func(c *call) bool {
		hasSequence := placed[c.Op] || c.tookEffect == yes && c.ack.Seq != 0
		return c.api != apiPublish || c.tookEffect == no || hasSequence
	})
}
