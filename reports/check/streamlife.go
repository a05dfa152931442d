package check

import (
	"fmt"
	"slices"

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
