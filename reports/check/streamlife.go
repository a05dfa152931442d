package check

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/ledger"
)

// withLifeOf adds to a judgement that its stream has vanished, or has given out sequences again. The loss of the
// whole stream comes before that of its messages, which follows from it.
func withLifeOf(s *ledger.Stream, j judgement) judgement {
	whole := vanishing(s)
	var part []*violation
	for _, r := range s.Rollbacks {
		switch reset := resetOf(s, r); {
		case !s.Harms(r):
			j.warned = append(j.warned, reset)
		case s.BeganAgain(r):
			whole = append(whole, reset)
		default:
			part = append(part, reset)
		}
	}
	j.broken = slices.Concat(whole, j.broken, part)
	return j
}

// withLostStream is for the checkers that go by their clients' messages alone. If one fails on a stream that has
// vanished or begun again, that leads its judgement. It changes no verdict.
func (j judgement) withLostStream(c Checker, h *history.History) judgement {
	target := messagesOf(c)
	if target == "" || len(h.Inventories) == 0 {
		return j
	}
	if r := j.result(); r.Verdict != Fail || r.Code == CodeStreamGone || r.Code == CodeStreamReset {
		return j
	}
	streams := ledger.New(h).Streams
	for _, name := range sortedKeys(streams) {
		s := streams[name]
		if cmp.Or(s.Bucket, s.Target) != target || loadReadBacks(h, s) != nil {
			continue
		}
		lost := vanishing(s)
		if i := slices.IndexFunc(s.Rollbacks, s.BeganAgain); i >= 0 {
			lost = append(lost, resetOf(s, s.Rollbacks[i]))
			// A new message at the sequence of an acked one only looks like a redelivery.
			j.broken = without(j.broken, func(v *violation) bool { return v.code == CodeRedelivered })
		}
		j.broken = slices.Concat(lost, j.broken)
	}
	return j
}

// messagesOf returns the stream or bucket of a checker for [judgement.withLostStream], and "" for any other.
func messagesOf(c Checker) string {
	switch c := c.(type) {
	case Trimmed:
		inner, _ := c.Check.checker() // nil has no messages
		return messagesOf(inner)
	case Appends:
		return c.Target
	case Deduplication:
		return c.Target
	case KeyRemoval:
		return c.Target
	case WorkQueue:
		return c.Target
	}
	return ""
}

// vanishing has one violation if the stream has vanished, and otherwise none.
func vanishing(s *ledger.Stream) []*violation {
	during, ok := s.Vanished()
	if !ok || len(s.Inventories) == 0 {
		return nil
	}
	gone := newViolation(CodeStreamGone, promiseMetadata, "")
	gone.reason = fmt.Sprintf("%s is gone, although no client deleted it.", withStorage(s))
	gone.add(atTime(during.To), "the cluster no longer knew %s, which was there at %.1f s", s.Name, seconds(during.From))
	return []*violation{gone}
}

func resetOf(s *ledger.Stream, r ledger.Rollback) *violation {
	reset := newViolation(CodeStreamReset, promiseMetadata, "")
	reset.add(atTime(r.To), "the next sequence of %s was %d; it had acknowledged %d at %.1f s", s.Name, r.Next,
		r.Reached, seconds(r.From))
	reset.reason = fmt.Sprintf("%s lost its end: it went back from sequence %d to %d.", s.Name, r.Reached, r.Next)
	if s.BeganAgain(r) {
		reset.reason = fmt.Sprintf("%s began again after sequence %d, although no client deleted it.", withStorage(s),
			r.Reached)
	}
	return reset
}

func withStorage(s *ledger.Stream) string {
	if s.Configs.Latest().Storage == "memory" {
		return s.Name + ", a stream in memory,"
	}
	return s.Name
}
