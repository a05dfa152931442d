package check

import (
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/ledger"
)

// This file connects the checkers to package ledger. For each stream, the ledger has one entry per
// message that was or may have been stored, and knows which limits, consumers and operator actions
// may have removed it. A checker can therefore tell a lost message from a legitimate removal.

// CodeNotPromised marks an inconclusive result: the configuration does not guarantee the checked
// property, or guarantees it for only part of the run.
const CodeNotPromised = "not-promised"

// ledgerOf returns the ledger of a stream, with its read-back (its contents at the end of the run) loaded. The error is
// an inconclusive verdict that says what the history lacks. The stream is nil only if the history does not describe it
// at all, so it may be non-nil together with an error.
func ledgerOf(h *history.History, target string) (*ledger.Stream, error) {
	s := ledger.New(h).Streams[target]
	if s == nil {
		return nil, inconclusive(CodeNoOps, "The record has no description of %s.", target)
	}
	return s, loadReadBacks(h, s)
}

// loadReadBacks loads the read-backs of s and of the streams that s mirrors or sources. A stream
// that no longer exists has an empty read-back.
func loadReadBacks(h *history.History, s *ledger.Stream) error {
	return s.Load(func(s *ledger.Stream) (history.Drain, []history.Item, error) {
		switch {
		// A stream of the user's application need not have been described at the start.
		case s.Initial.Status != history.StreamFound && !s.App:
			return history.Drain{}, nil,
				inconclusive(CodeUnanswered, "No node described %s at the start: %s", s.Target, orDash(s.Initial.Err))
		case !s.Exists():
			return history.Drain{At: s.Final.At}, nil, nil
		}
		rb, err := drainedStream(h, s.Target)
		return rb.drain, rb.items, err
	})
}

func readBackOf(s *ledger.Stream) readback {
	return readback{drain: s.ReadBack, items: s.ReadBackItems}
}

// entryMoment returns the moment that a violation cites for a ledger entry: its publish or, without one, the earliest
// time at which the entry can have been stored.
func entryMoment(e *ledger.Entry) moment {
	if e.Publish != nil {
		return atOps(e.Publish)
	}
	return atTime(e.Stored.From)
}

// excusedFigures returns, for each reason that occurred, how many missing messages it explains.
func excusedFigures(excused ledger.ReasonCounts) (figures []Figure) {
	for _, r := range ledger.Reasons {
		if excused[r] > 0 {
			figures = append(figures, count(r.Figure(), excused[r]))
		}
	}
	return figures
}

// firstMissedFigure returns a figure with the earliest time at which a lost message was seen to be
// missing, or nil if no message was lost.
func firstMissedFigure(s *ledger.Stream) []Figure {
	var times []int64
	for _, e := range s.Entries {
		if s.Lost(e) {
			times = append(times, s.Absence(e).At)
		}
	}
	if len(times) == 0 {
		return nil
	}
	return []Figure{secs(ledger.FirstMissedKey, slices.Min(times))}
}
