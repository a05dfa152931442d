package check

import (
	"fmt"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// siteLoss is what a stream lost with its site, when its mirror at another site took its place.
//
//	acked:   1 2 3 4 5 6 7 | site lost        The mirror has a prefix: it lacks 6 and 7, and nothing
//	mirror:  1 2 3 4 5     | 6' 7' 8'         before them. Clients go on behind it.
type siteLoss struct {
	kept    uint64 // the last sequence from before the loss that the mirror has
	last    int64  // time of the last ack before the loss
	longest int64  // how long before that a missing message may have been acked

	lost  int   // missing messages that this explains
	first int64 // time of the first ack among them
}

// siteLoss reads when the site was lost. Without a lost site it explains nothing.
func (l *accounts) siteLoss(h *history.History) (s siteLoss, err error) {
	if l.LostSite == "" {
		return s, nil
	}
	lost, ok := h.Mark(l.LostSite)
	if !ok {
		return s, inconclusive(CodeNoMark, "The record has no mark %q.", l.LostSite)
	}
	s.kept, s.longest = l.lastKept(h, l.rb), nanos(l.MaxLostSeconds)
	for _, a := range l.attempts {
		if a.Outcome == history.OK && a.Complete <= lost {
			s.last = max(s.last, a.Complete)
		}
	}
	if s.last == 0 {
		return s, inconclusive(CodeTooFewAcked, "No message of %s was acked before its site was lost.", l.Target)
	}
	return s, nil
}

// lastKept returns the last sequence of the mirror whose message was sent before the site was lost.
// Messages that are not at the sequence of their ack do not count.
func (c StreamAccounting) lastKept(h *history.History, rb readback) (last uint64) {
	lost, _ := h.Mark(c.LostSite)
	sent := map[string]uint64{} // the sequence of the ack, or 0 without one
	for op := range operations(h, c.Target, publishes...) {
		if op.Invoke < lost {
			sent[op.Value] = max(sent[op.Value], op.Seq)
		}
	}
	for _, it := range rb.items {
		if seq, ok := sent[it.Value]; ok && (seq == 0 || seq == it.Seq) {
			last = max(last, it.Seq)
		}
	}
	return last
}

// explains reports whether an acked message may be missing, and counts it.
func (s *siteLoss) explains(a publish) bool {
	if a.Complete > s.last || a.Seq <= s.kept || s.last-a.Complete > s.longest {
		return false
	}
	if s.lost == 0 || a.Complete < s.first {
		s.first = a.Complete
	}
	s.lost++
	return true
}

// span is how long before the last ack the first missing message was acked.
func (s *siteLoss) span() int64 {
	if s.lost == 0 {
		return 0
	}
	return s.last - s.first
}

// String says what was lost.
func (s *siteLoss) String() string {
	if s.lost == 0 {
		return fmt.Sprintf("Nothing was lost with the site: the mirror has all acked messages, up to sequence %d.", s.kept)
	}
	return fmt.Sprintf(
		"%s lost with the site, all from its last %.3f s. The mirror has every message before them, up to sequence %d.",
		text.Count(s.lost, "{acked message was|acked messages were}"), seconds(s.span()), s.kept)
}
