package overview

import (
	"cmp"
	"maps"
	"net/http"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/impact"
	"github.com/unibus/unibus/reports/text"
)

// This file builds the rows of a report's timeline picture that show the cluster: each node's readiness and faults, and
// the waits for recovery. Each row holds coloured spans, whose times are nanoseconds since the run began.

// fault is the span of an injected fault, or of a daemon exit that no fault explains.
type fault struct {
	Span
	rows []string // names of the rows that show the span
}

// ClassOf returns the class in which a fault is drawn: Kill, Freeze or Fault.
func ClassOf(f history.FaultRun) Class {
	switch {
	case f.Traits.Has(history.FaultKills) || f.Kind == "kill-app": // the -app faults hit the user's application
		return Kill
	case impact.Of(f.Kind).Has(impact.Freezes) || f.Kind == "pause-app":
		return Freeze
	}
	return Fault
}

// collectFaults returns the faults that took effect and the daemon exits outside them, sorted by start time.
func collectFaults(h *history.History, end int64) (faults []fault) {
	for _, f := range history.Faults(h) {
		// Each of these times is 0 if the fault never got that far.
		beganAt, tookEffectAt, healingBeganAt := f.Decided, f.InForce, f.Healing
		if tookEffectAt == 0 || f.Noop { // Noop: deliberately not injected
			continue
		}
		x := fault{rows: f.Nodes, Span: Span{
			Span:  between(beganAt, cmp.Or(healingBeganAt, end)),
			Class: ClassOf(f),
			Label: cmp.Or(f.Kind, f.Label()),
			Title: f.Name,
		}}
		switch {
		case f.Action: // an operator action is over once it has taken effect
			x.To = tookEffectAt
			x.rows = []string{"operator"}
		case len(x.rows) == 0:
			x.rows = []string{"cluster"}
		}
		if x.Class == Freeze {
			x.Label = "freeze"
		}
		faults = append(faults, x)
	}
	faults = append(faults, exitsOutsideFaults(h, faults, end)...)
	slices.SortStableFunc(faults, func(a, b fault) int { return cmp.Compare(a.From, b.From) })
	return faults
}

// exitsOutsideFaults returns the daemon's crashes, and the stops and kills by scenario steps that are not part of
// a fault. It omits a stop that no start follows, such as the shutdown at the end of the run.
func exitsOutsideFaults(h *history.History, faults []fault, end int64) (exits []fault) {
	for _, e := range h.Events {
		exit, ok := e.Exit()
		if !ok || e.Name != history.NodeExited {
			continue
		}
		nextStart := slices.IndexFunc(h.Events, func(s history.Event) bool {
			return isStart(s) && s.At >= exit.At && slices.Contains(s.Nodes, exit.Node)
		})
		// The span starts at the first SIGTERM (StopAt), if there was one.
		s := Span{Span: between(cmp.Or(exit.StopAt, exit.At), end), Class: Fault, Label: "stop", Title: e.Detail}
		if nextStart >= 0 {
			s.To = h.Events[nextStart].At
		}
		explains := func(f fault) bool { return f.Has(s.From) && slices.Contains(f.rows, exit.Node) }
		// An exit also counts as a crash if the harness neither killed the process nor sent it SIGTERM (Stops).
		crashed := exit.Panicked || !exit.Killed && exit.Stops == 0
		switch {
		case crashed:
			s.Span, s.Class, s.Label = between(exit.At, exit.At), Kill, "exit"
		case nextStart < 0 || slices.ContainsFunc(faults, explains):
			continue
		case exit.Killed:
			s.Class, s.Label = Kill, "kill"
		}
		exits = append(exits, fault{s, e.Nodes})
	}
	return exits
}

func isStart(e history.Event) bool { return e.Kind == "node" && e.Name == "started" }

// nodeRows returns a row for each node, with the node's faults drawn over its readiness. The result of a readiness
// poll is assumed to hold until the next poll. Faults without a node add the rows "operator" and "cluster".
func nodeRows(h *history.History, faults []fault) (rows []Row) {
	polls, spans := map[string][]history.Health{}, map[string][]Span{}
	for _, p := range h.Health {
		if p.Probe == "ready" {
			polls[p.Node] = append(polls[p.Node], p)
		}
	}
	for node, ps := range polls {
		slices.SortStableFunc(ps, func(a, b history.Health) int { return cmp.Compare(a.At, b.At) })
		for i, p := range ps {
			s := Span{Span: between(p.At, ps[min(i+1, len(ps)-1)].At), Class: NotReady, Title: p.Answer()}
			if p.Code == http.StatusOK {
				s.Class = Ready
			}
			if p.Code != 0 { // a poll without an answer leaves the row blank
				spans[node] = appendOrMerge(spans[node], s, 0)
			}
		}
	}
	for _, f := range faults {
		for _, name := range f.rows {
			spans[name] = append(spans[name], f.Span)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(spans)) {
		rows = append(rows, Row{name, spans[name]})
	}
	return rows
}

// recoveryRow shows the waits for the cluster to converge. It includes a wait only if the wait failed, or if a
// fault ended or a node started since the previous wait.
func recoveryRow(h *history.History, faults []fault) Row {
	row := Row{Name: "recovery"}
	var previous int64
	for _, e := range h.Events {
		c, ok := e.Convergence()
		if !ok {
			continue
		}
		since := between(previous, e.At)
		took := int64(c.Seconds * 1e9)
		s := Span{Span: between(e.At-took, e.At), Class: Converged, Label: text.Duration(took),
			Title: "converged: " + e.Name}
		if !c.OK {
			s.Class, s.Label, s.Title = Gap, "not converged", c.Why
		}
		faultEnded := slices.ContainsFunc(faults, func(f fault) bool { return since.Has(f.To) })
		nodeStarted := slices.ContainsFunc(h.Events, func(x history.Event) bool { return isStart(x) && since.Has(x.At) })
		if !c.OK || faultEnded || nodeStarted {
			row.Spans = append(row.Spans, s)
		}
		previous = e.At
	}
	return row
}
