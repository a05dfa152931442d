package overview

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/reports/text"
)

// This file builds the rows that show what clients saw: acked writes, gaps between acks, and errors.
//
// The rows are part of a report's timeline picture. A Span is a colored interval in a Row, in nanoseconds since the run
// began.

const (
	minOutage  = int64(time.Second) // a gap this long is shown even without a fault
	errorCells = 400                // errors less than 1/errorCells of the run apart share a span
)

var writeKinds = []history.Kind{history.Publish, history.Append, history.Put, history.Create, history.Update,
	history.Delete}

// writeRows returns two rows of writes. The first is for the target (stream or bucket) that most claims measure,
// with ties going to the busiest. All other targets share the second row, so that their acks cannot hide the first
// target's gaps. Writes whose refusal was expected are omitted; expected is indexed like h.Ops.
func writeRows(h *history.History, expected []bool, claims []check.Availability, faults []fault) []Row {
	byTarget := map[string][]*history.Op{}
	for i := range h.Ops {
		if op := &h.Ops[i]; !expected[i] && slices.Contains(writeKinds, op.Kind) {
			byTarget[op.Target] = append(byTarget[op.Target], op)
		}
	}
	if len(byTarget) == 0 {
		return nil
	}
	// A claim is a check that the scenario makes. Its targets are the streams whose availability it measures.
	claimCount := map[string]int{}
	for _, c := range claims {
		for _, target := range c.Targets {
			claimCount[target]++
		}
	}
	targets := slices.SortedFunc(maps.Keys(byTarget), func(a, b string) int {
		return cmp.Or(claimCount[b]-claimCount[a], len(byTarget[b])-len(byTarget[a]), cmp.Compare(a, b))
	})
	var others []*history.Op
	for _, target := range targets[1:] {
		others = append(others, byTarget[target]...)
	}
	pauses := semantics.Pauses(h) // when the scenario stopped its clients on purpose
	// The second row gets no faults, so it does not label the longest gap of each fault.
	return []Row{{targets[0] + " writes", writeSpans(byTarget[targets[0]], faults, pauses)},
		{"other writes", writeSpans(others, nil, pauses)}}
}

// writeSpans returns spans for the periods in which writes were acked, and labeled spans for notable gaps between
// acks. A gap is notable if it lasts at least minOutage, if no ack ever ends it, or if it is the longest during a fault
// or the longest since the first fault. The other gaps merge into the acked periods. Long gaps in which no write
// was waiting are left blank.
func writeSpans(writes []*history.Op, faults []fault, pauses semantics.Spans) []Span {
	idle := func(g Span) bool { return g.Class == Pace && g.length() >= minOutage }
	gaps := slices.DeleteFunc(splitAtAcks(writes, pauses), idle)
	longest := map[Span]bool{}
	for _, f := range faults {
		longest[longestIn(gaps, f.From, f.To)] = true
	}
	if len(faults) > 0 {
		longest[longestIn(gaps, faults[0].From, math.MaxInt64)] = true
	}
	var acked, shown []Span
	for i, g := range gaps {
		// The last gap is endless if the end of the writes closed it, rather than an ack.
		endless := i == len(gaps)-1 && !slices.ContainsFunc(writes, func(op *history.Op) bool {
			return op.Outcome == history.OK && op.Complete == g.To
		})
		if !longest[g] && !endless && g.length() < minOutage {
			acked = appendOrMerge(acked, Span{Span: g.Span, Class: Acked, Title: "writes were acknowledged"}, 0)
			continue
		}
		g.Label, g.Title = text.Duration(g.length()), "no write was acknowledged"
		if endless {
			g.Label = "over " + g.Label
		}
		shown = append(shown, g)
	}
	return append(acked, shown...)
}

// splitAtAcks returns the gaps between acks, from the first write to the last. It also splits a gap at the bounds of a
// client pause. A gap has the class [Gap] if the writes stalled: a write was pending for at least half of it, or a
// write that was invoked in it did not succeed. Otherwise it only reflects the clients' rate, and has the class
// [Pace]. splitAtAcks sorts writes in place.
func splitAtAcks(writes []*history.Op, pauses semantics.Spans) (gaps []Span) {
	if len(writes) == 0 {
		return nil
	}
	// Until cuts is sorted, cuts[0] and cuts[1] are the start and the end of all writes.
	cuts := []int64{writes[0].Invoke, writes[0].Invoke}
	// A write lasts from op.Invoke to op.Complete.
	for _, op := range writes {
		cuts[0], cuts[1] = min(cuts[0], op.Invoke), max(cuts[1], op.Invoke, op.Complete)
		if op.Outcome == history.OK {
			cuts = append(cuts, op.Complete)
		}
	}
	for _, p := range pauses {
		if cuts[0] < p.From && p.To < cuts[1] {
			cuts = append(cuts, p.From, p.To)
		}
	}
	slices.Sort(cuts)
	cuts = slices.Compact(cuts)
	for i, to := range cuts[1:] {
		gaps = append(gaps, Span{Span: between(cuts[i], to), Class: Pace})
	}
	// Sweep the writes in order of invocation. If lastEnd, the latest completion so far, reaches the end of a gap,
	// an earlier write was pending throughout that gap.
	slices.SortFunc(writes, func(a, b *history.Op) int { return cmp.Compare(a.Invoke, b.Invoke) })
	var lastEnd int64
	for i := range gaps {
		g := &gaps[i]
		stalled := lastEnd >= g.To
		for ; len(writes) > 0 && writes[0].Invoke < g.To; writes = writes[1:] {
			op := writes[0]
			lastEnd = max(lastEnd, op.Complete)
			stalled = stalled || op.Outcome != history.OK || g.To-op.Invoke >= g.length()/2
		}
		if stalled {
			g.Class = Gap
		}
	}
	return gaps
}

// longestIn returns the longest gap that overlaps the interval from..to, or the zero Span. gaps must be in time
// order.
func longestIn(gaps []Span, from, to int64) (longest Span) {
	first := sort.Search(len(gaps), func(i int) bool { return gaps[i].To > from })
	for i := first; i < len(gaps) && gaps[i].From <= to; i++ {
		if gaps[i].length() > longest.length() {
			longest = gaps[i]
		}
	}
	return longest
}

// slowestClientRow shows, for each time window in claims, the longest interval in which a client was not served.
func slowestClientRow(h *history.History, claims []check.ClientGaps) Row {
	longest := map[check.Span]Span{}
	for _, c := range claims {
		w, err := c.Window.Span(h)
		if err != nil {
			continue // the claim's own result reports the error
		}
		for _, a := range c.Activity(h, w) {
			if s := (Span{Span: a.Gap, Class: Gap}); s.length() > longest[w].length() {
				s.Label, s.Title = text.Duration(s.length())+" ("+a.Client+")", a.Client+" was not served"
				longest[w] = s
			}
		}
	}
	return Row{"timed clients", slices.Compact(slices.SortedFunc(maps.Values(longest), func(a, b Span) int {
		return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To), cmp.Compare(a.Label, b.Label))
	}))}
}

// errorRow shows the invocation times of the operations that failed unexpectedly or got no response.
func errorRow(h *history.History, expected []bool, end int64) Row {
	var times []int64
	for i := range h.Ops {
		if h.Ops[i].Outcome != history.OK && !expected[i] {
			times = append(times, h.Ops[i].Invoke)
		}
	}
	slices.Sort(times)
	row := Row{Name: "client errors"}
	for _, at := range times {
		row.Spans = appendOrMerge(row.Spans, Span{Span: between(at, at), Class: Error, Title: "operations failed"},
			end/errorCells)
	}
	return row
}
