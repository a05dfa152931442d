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

const (
	outage     = int64(time.Second) // a gap of this length is shown even without a fault
	errorCells = 400                // errors that are closer than this part of the run are one span
)

var writeKinds = []history.Kind{history.Publish, history.Append, history.Put, history.Create, history.Update,
	history.Delete}

// writeRows has a row for the target that the claims measure, or else for the busiest one. The
// others share a second row, so that their acks cannot hide its gaps.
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
	measured := map[string]int{}
	for _, c := range claims {
		for _, target := range c.Targets {
			measured[target]++
		}
	}
	targets := slices.SortedFunc(maps.Keys(byTarget), func(a, b string) int {
		return cmp.Or(measured[b]-measured[a], len(byTarget[b])-len(byTarget[a]), cmp.Compare(a, b))
	})
	var others []*history.Op
	for _, target := range targets[1:] {
		others = append(others, byTarget[target]...)
	}
	pauses := semantics.Pauses(h)
	return []Row{{targets[0] + " writes", writeSpans(byTarget[targets[0]], faults, pauses)},
		{"other writes", writeSpans(others, nil, pauses)}}
}

// writeSpans shows when writes were acknowledged, and every outage. Of the shorter gaps it shows the
// longest during each fault, and the longest since the first fault.
func writeSpans(writes []*history.Op, faults []fault, pauses semantics.Spans) []Span {
	resting := func(g Span) bool { return g.Class == Pace && g.length() >= outage }
	gaps := slices.DeleteFunc(gapsOf(writes, pauses), resting)
	longest := map[Span]bool{}
	for _, f := range faults {
		longest[longestIn(gaps, f.From, f.To)] = true
	}
	if len(faults) > 0 {
		longest[longestIn(gaps, faults[0].From, math.MaxInt64)] = true
	}
	var acked, shown []Span
	for i, g := range gaps {
		endless := i == len(gaps)-1 && !slices.ContainsFunc(writes, func(op *history.Op) bool {
			return op.Outcome == history.OK && op.Complete == g.To
		})
		if !longest[g] && !endless && g.length() < outage {
			acked = extend(acked, Span{Span: g.Span, Class: Acked, Title: "writes were acknowledged"}, 0)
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

// gapsOf cuts the time from the first write to the last at each ack and pause. A piece is a [Gap] if
// a write failed in it, or waited for half of it.
func gapsOf(writes []*history.Op, pauses semantics.Spans) (gaps []Span) {
	if len(writes) == 0 {
		return nil
	}
	cuts := []int64{writes[0].Invoke, writes[0].Invoke}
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
	// In the order of invocation, the latest ends so far tell what was under way in a gap.
	slices.SortFunc(writes, func(a, b *history.Op) int { return cmp.Compare(a.Invoke, b.Invoke) })
	var lastEnd int64
	for i := range gaps {
		g := &gaps[i]
		troubled := lastEnd >= g.To
		for ; len(writes) > 0 && writes[0].Invoke < g.To; writes = writes[1:] {
			op := writes[0]
			lastEnd = max(lastEnd, op.Complete)
			troubled = troubled || op.Outcome != history.OK || g.To-op.Invoke >= g.length()/2
		}
		if troubled {
			g.Class = Gap
		}
	}
	return gaps
}

// longestIn returns the longest gap that reaches into a time, if there is one.
func longestIn(gaps []Span, from, to int64) (longest Span) {
	first := sort.Search(len(gaps), func(i int) bool { return gaps[i].To > from })
	for i := first; i < len(gaps) && gaps[i].From <= to; i++ {
		if gaps[i].length() > longest.length() {
			longest = gaps[i]
		}
	}
	return longest
}

// slowestClients shows the longest time that one of the claims' clients was not served, in each of their windows.
func slowestClients(h *history.History, claims []check.ClientGaps) Row {
	longest := map[check.Span]Span{}
	for _, c := range claims {
		w, err := c.Window.Span(h)
		if err != nil {
			continue // the claim reports it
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

// errorRow shows when the operations were invoked that failed, or got no answer.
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
		row.Spans = extend(row.Spans, Span{Span: between(at, at), Class: Error, Title: "operations failed"}, end/errorCells)
	}
	return row
}
