package ledger

import (
	"cmp"
	"slices"
	"sort"

	"github.com/unibus/unibus/reports/history"
)

// This file finds the moments at which a stream lost its newest messages, or vanished, although no
// client deleted it.
//
// Sequences only increase. If sequence 10 was acked, and a publish sent after that ack gets
// sequence 8, the stream has rolled back. Concurrent publishes may be acked in any order, so a
// sample is compared only with acks that completed before the sample began.
//
// The evidence consists of publish acks and of inventories, which are a leader's reports of the sequences that the
// stream holds. An [Entry] is a message that the stream may have stored. A Span (From, To), such as an entry's Stored,
// is the interval of time within which something must have happened.

// A Rollback is an event in which a stream lost acked sequences and began to assign them again.
type Rollback struct {
	Span // from the ack of MaxAckedSeq until the rollback was observed

	MaxAckedSeq uint64 // the highest acked sequence before the rollback
	Next        uint64 // the stream's next sequence when the rollback was observed
}

// A nextSeqSample is evidence that next was the stream's next sequence at some moment of a span.
type nextSeqSample struct {
	Span
	next  uint64
	acked bool // a publish got that sequence
}

// nextSeqSamples returns the samples from publish acks and current inventories, ordered by end
// time.
func (s *Stream) nextSeqSamples() []nextSeqSample {
	samples := make([]nextSeqSample, 0, len(s.Writes))
	for _, publish := range s.Writes {
		if publish.Outcome == history.OK && publish.Seq != 0 && !publish.Dup {
			samples = append(samples, nextSeqSample{Span: span(publish.Invoke, publish.Complete), next: publish.Seq,
				acked: true})
		}
	}
	for _, inventory := range s.Inventories {
		if s.isCurrent(inventory) { // not from a deposed leader, whose last sequence may be stale
			samples = append(samples, nextSeqSample{Span: span(inventory.Asked, inventory.At), next: inventory.Last + 1})
		}
	}
	slices.SortStableFunc(samples, func(a, b nextSeqSample) int { return cmp.Compare(a.To, b.To) })
	return samples
}

// findRollbacks fills s.Rollbacks. A sample shows a rollback if its next sequence is no higher than one that
// had been acked before the sample began.
func (s *Stream) findRollbacks() {
	var rising []nextSeqSample // the acks that have raised the highest sequence
	for _, sample := range s.nextSeqSamples() {
		// The first n acks completed before the sample began.
		n := sort.Search(len(rising), func(i int) bool { return rising[i].To >= sample.From })
		if n > 0 && sample.next <= rising[n-1].next {
			if before := rising[n-1]; !s.mayBeDeleted(span(before.From, sample.To)) {
				s.Rollbacks = append(s.Rollbacks,
					Rollback{Span: span(before.To, sample.To), MaxAckedSeq: before.next, Next: sample.next})
			}
			rising = nil // the sequences have started over
		}
		if sample.acked && (len(rising) == 0 || sample.next > rising[len(rising)-1].next) {
			rising = append(rising, sample)
		}
	}
}

// mayBeDeleted reports whether a client may have deleted the stream within a span.
func (s *Stream) mayBeDeleted(during Span) bool {
	return slices.ContainsFunc(s.changes, func(c history.Change) bool {
		return c.Kind == history.ChangeDeleted && s.effectSpan(c).Overlaps(during)
	})
}

// Discarded reports whether the rollback discarded a message: its sequence was assigned again, and it had been stored
// before the rollback was observed. Messages that were mirrored or sourced never count.
func (r Rollback) Discarded(e *Entry) bool {
	return !e.IsCopy() && e.Seq >= r.Next && e.Stored.To < r.To
}

// RolledBackToStart reports whether a rollback restarted the stream from its first sequence. r.Next alone
// may not show that, because other writers or unacked publishes may have taken the first sequences.
// It returns false if the stream has no inventories.
func (s *Stream) RolledBackToStart(r Rollback) bool {
	if len(s.Inventories) == 0 {
		return false
	}
	first := max(s.Configs.Latest().FirstSeq, 1)
	return r.Next <= first || slices.ContainsFunc(s.Inventories, func(v history.Inventory) bool {
		return v.Status == history.StreamFound && r.Has(v.Asked) && v.Last < first
	})
}

// RollbackLostData reports whether the rollback discarded a message that consumers cannot have removed
// already.
func (s *Stream) RollbackLostData(r Rollback) bool {
	return slices.ContainsFunc(s.Entries, func(e *Entry) bool { return r.Discarded(e) && !s.mayBeConsumed(e) })
}

// findRolledBack marks the entries that rollbacks discarded as missing. It dates their absence before the first message
// that may have been stored after the rollback. Otherwise a limit such as max_msgs could seem to have evicted them to
// make room for that message, which would hide the loss.
func (s *Stream) findRolledBack() {
	for _, r := range s.Rollbacks {
		at := r.To
		for _, e := range s.Entries {
			if e.Stored.To >= r.To && e.Stored.From > r.From { // e may have been stored after the rollback
				at = min(at, e.Stored.From-1)
			}
		}
		for _, e := range s.Entries {
			if r.Discarded(e) {
				e.markMissing(at)
				e.rolledBack = true
			}
		}
	}
}

// VanishedDuring returns the span from when the stream was last seen until it was first found permanently
// missing. It returns false if the stream exists at the end, or if a client may have deleted it.
func (s *Stream) VanishedDuring() (Span, bool) {
	if !s.vanished() {
		return Span{}, false
	}
	during := span(0, s.Final.At) // up to the stream's last description
	for _, publish := range s.Writes {
		if publish.Outcome == history.OK {
			during.From = max(during.From, publish.Invoke)
		}
	}
	for _, inventory := range slices.Backward(s.Inventories) {
		switch {
		case inventory.Asked <= during.From: // the stream was seen after this inventory
		case inventory.Status == history.StreamFound:
			during.From = inventory.Asked
		case inventory.Status == history.StreamAbsent:
			during.To = inventory.At
		}
	}
	return during, true
}
