// Package overview builds the timeline at the top of a report. It shows the faults on each node, the gaps in
// service that clients saw, and the cluster's recoveries, on one time axis.
//
// [Of] extracts rows of spans from a run's history, and [Overview.Layout] positions them for the template. Times
// are in nanoseconds on the history's clock.
package overview

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/refusal"
)

// Class is the CSS class of a span, which says what the span represents.
type Class string

// Classes of spans.
const (
	Ready     Class = "ready"
	NotReady  Class = "unready"
	Kill      Class = "kill"
	Freeze    Class = "freeze"
	Fault     Class = "fault" // any other fault, or an operator action
	Acked     Class = "acked"
	Gap       Class = "gap"
	Pace      Class = "pace" // a gap in which no write failed or waited
	Error     Class = "error"
	Converged Class = "converged"
)

// Span is a time interval in a row.
type Span struct {
	check.Span
	Class Class
	Label string // drawn above the span; "" for a span that forms the row's background
	Title string // tooltip
}

// Row is one line of the timeline. Later spans are drawn over earlier spans.
type Row struct {
	Name  string
	Spans []Span
}

// Overview is the content of the timeline, before layout.
type Overview struct {
	End  int64
	Rows []Row
}

// Of builds the overview of a history. writes and clients are the run's availability checks; they determine which
// stream or bucket gets its own row and which clients are shown.
func Of(h *history.History, writes []check.Availability, clients []check.ClientGaps) Overview {
	o := Overview{End: h.End()}
	if o.End <= 0 {
		return o
	}
	faults := collectFaults(h, o.End)
	recovery := recoveryRow(h, faults)
	expected := refusal.Expected(h.Ops)
	o.Rows = slices.Concat(nodeRows(h, faults), writeRows(h, expected, writes, faults),
		[]Row{slowestClientRow(h, clients), errorRow(h, expected, o.End), recovery})
	o.Rows = slices.DeleteFunc(o.Rows, func(r Row) bool { return len(r.Spans) == 0 })
	return o
}

func between(from, to int64) check.Span { return check.Span{From: from, To: to} }

func (s Span) length() int64 { return s.To - s.From }

func longestFirst(a, b Span) int { return cmp.Compare(b.length(), a.length()) }

// appendOrMerge appends s to spans, which are in time order. If the last span has the same class and ends at most
// maxGap before s, it extends that span instead.
func appendOrMerge(spans []Span, s Span, maxGap int64) []Span {
	if n := len(spans) - 1; n >= 0 && spans[n].Class == s.Class && s.From-spans[n].To <= maxGap {
		spans[n].To = max(spans[n].To, s.To)
		return spans
	}
	return append(spans, s)
}
