// Package overview makes the picture at the top of a report: the faults on each node, the gaps that
// clients saw, and the recoveries, on one time axis.
package overview

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/refusal"
)

// Class says what a span shows. The stylesheet has a rule for each.
type Class string

// Classes of spans.
const (
	Ready     Class = "ready"
	NotReady  Class = "unready"
	Kill      Class = "kill"
	Freeze    Class = "freeze"
	Fault     Class = "fault" // any other, or an operator action
	Acked     Class = "acked"
	Gap       Class = "gap"
	Pace      Class = "pace" // a gap in which no write failed or waited
	Error     Class = "error"
	Converged Class = "converged"
)

// Span is a stretch of a row.
type Span struct {
	check.Span
	Class Class
	Label string // "" for the background of a row
	Title string
}

// Row is one line of the picture. Later spans cover earlier ones.
type Row struct {
	Name  string
	Spans []Span
}

// Overview is the content of the picture.
type Overview struct {
	End  int64
	Rows []Row
}

// Of sums up a record. The claims say whose writes and which clients the scenario is about.
func Of(h *history.History, writes []check.Availability, clients []check.ClientGaps) Overview {
	o := Overview{End: h.End()}
	if o.End <= 0 {
		return o
	}
	faults := faultsOf(h, o.End)
	recovery, expected := recoveries(h, faults), refusal.Expected(h.Ops)
	o.Rows = slices.Concat(nodeRows(h, faults), writeRows(h, expected, writes, faults),
		[]Row{slowestClients(h, clients), errorRow(h, expected, o.End), recovery})
	o.Rows = slices.DeleteFunc(o.Rows, func(r Row) bool { return len(r.Spans) == 0 })
	return o
}

func between(from, to int64) check.Span { return check.Span{From: from, To: to} }

func (s Span) length() int64 { return s.To - s.From }

func longestFirst(a, b Span) int { return cmp.Compare(b.length(), a.length()) }

// extend adds a span to spans in the order of time. It joins the last one if that is alike, and near.
func extend(spans []Span, s Span, near int64) []Span {
	if n := len(spans) - 1; n >= 0 && spans[n].Class == s.Class && s.From-spans[n].To <= near {
		spans[n].To = max(spans[n].To, s.To)
		return spans
	}
	return append(spans, s)
}
