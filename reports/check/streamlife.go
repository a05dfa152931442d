package check

import (
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/internal/ledger"
)

// withLifeOf adds to a judgement that its stream has vanished, or has given out sequences again. The loss of the
// whole stream comes before that of its messages, which follows from it.
func withLifeOf(s *ledger.Stream, j judgement) judgement {
	var whole, part []*violation
	if during, ok := s.Vanished(); ok && len(s.Inventories) > 0 {
		gone := newViolation(CodeStreamGone, promiseMetadata, "")
		gone.reason = fmt.Sprintf("%s is gone, although no client deleted it.", withStorage(s))
		gone.add(atTime(during.To), "the cluster no longer knew %s, which was there at %.1f s", s.Name, seconds(during.From))
		whole = append(whole, gone)
	}
	for _, r := range s.Rollbacks {
		reset := newViolation(CodeStreamReset, promiseMetadata, "")
		reset.add(atTime(r.To), "the next sequence of %s was %d; it had acknowledged %d at %.1f s", s.Name, r.Next,
			r.Reached, seconds(r.From))
		reset.reason = fmt.Sprintf("%s lost its end: it went back from sequence %d to %d.", s.Name, r.Reached, r.Next)
		beganAgain := s.BeganAgain(r)
		if beganAgain {
			reset.reason = fmt.Sprintf("%s began again after sequence %d, although no client deleted it.", withStorage(s),
				r.Reached)
		}
		switch {
		case !s.Harms(r):
			j.warned = append(j.warned, reset)
		case beganAgain:
			whole = append(whole, reset)
		default:
			part = append(part, reset)
		}
	}
	j.broken = slices.Concat(whole, j.broken, part)
	return j
}

func withStorage(s *ledger.Stream) string {
	if s.Configs.Latest().Storage == "memory" {
		return s.Name + ", a stream in memory,"
	}
	return s.Name
}
