package check

import (
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/ledger"
)

// CodeNotPromised is inconclusive: the configuration promises nothing, or not all, about what
// happened in the run.
const CodeNotPromised = "not-promised"

// ledgerOf returns a stream with its entries, or why the record does not have enough about it. The
// stream is nil only if the record does not describe it.
func ledgerOf(h *history.History, target string) (*ledger.Stream, error) {
	s := ledger.New(h).Streams[target]
	if s == nil {
		return nil, inconclusive(CodeNoOps, "The record has no description of %s.", target)
	}
	return s, loadReadBacks(h, s)
}

// loadReadBacks gives a stream and its origins what was read back from them.
func loadReadBacks(h *history.History, s *ledger.Stream) error {
	return s.Load(func(s *ledger.Stream) (history.Drain, []history.Item, error) {
		switch {
		case s.First.Status != history.StreamFound && !s.App:
			return history.Drain{}, nil, inconclusive(CodeUnanswered, "No node described %s at the start: %s", s.Target,
				orDash(s.First.Err))
		case !s.Exists():
			return history.Drain{At: s.Last.At}, nil, nil
		}
		rb, err := drainedStream(h, s.Target)
		return rb.drain, rb.items, err
	})
}

func readBackOf(s *ledger.Stream) readback { return readback{s.Drain, s.Items} }

// atEntry is where a witness about an entry is in the record.
func atEntry(e *ledger.Entry) moment {
	if e.Op != nil {
		return atOps(e.Op)
	}
	return atTime(e.From)
}

// excusedFigures has a count for each reason that occurred.
func excusedFigures(excused ledger.Excuses) (figures []Figure) {
	for _, r := range ledger.Reasons {
		if excused[r] > 0 {
			figures = append(figures, count(r.Figure(), excused[r]))
		}
	}
	return figures
}

// firstMissed has the time at which a client first missed a lost message, if there is one.
func firstMissed(s *ledger.Stream) []Figure {
	var times []int64
	for _, e := range s.Entries {
		if s.Lost(e) {
			times = append(times, s.Absence(e).At)
		}
	}
	if len(times) == 0 {
		return nil
	}
	return []Figure{secs(ledger.FirstMissed, slices.Min(times))}
}
