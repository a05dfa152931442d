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

// fault is a fault, or another end of a daemon, with the rows that show it.
type fault struct {
	Span
	rows []string
}

// ClassOf tells kills and freezes from other faults.
func ClassOf(f history.FaultRun) Class {
	switch {
	case f.Traits.Has(history.FaultKills) || f.Kind == "kill-app":
		return Kill
	case impact.Of(f.Kind).Has(impact.Freezes) || f.Kind == "pause-app":
		return Freeze
	}
	return Fault
}

// faultsOf lists the faults that took effect, by time.
func faultsOf(h *history.History, end int64) (all []fault) {
	for _, f := range history.Faults(h) {
		if f.InForce == 0 || f.Noop {
			continue
		}
		x := fault{Span{between(f.Decided, cmp.Or(f.Healing, end)), ClassOf(f), cmp.Or(f.Kind, f.Label()), f.Name}, f.Nodes}
		switch {
		case f.Action:
			x.To, x.rows = f.InForce, []string{"operator"}
		case len(x.rows) == 0:
			x.rows = []string{"cluster"}
		}
		if x.Class == Freeze {
			x.Label = "freeze"
		}
		all = append(all, x)
	}
	all = append(all, otherExits(h, all, end)...)
	slices.SortStableFunc(all, func(a, b fault) int { return cmp.Compare(a.From, b.From) })
	return all
}

// otherExits lists the ends of daemons that no fault explains: crashes, and stops by a step of the
// scenario. It leaves out the stop at the end of the run.
func otherExits(h *history.History, faults []fault, end int64) (exits []fault) {
	for _, e := range h.Events {
		x, ok := e.Exit()
		if !ok || e.Name != history.NodeExited {
			continue
		}
		next := slices.IndexFunc(h.Events, func(s history.Event) bool {
			return isStart(s) && s.At >= x.At && slices.Contains(s.Nodes, x.Node)
		})
		s := Span{between(cmp.Or(x.StopAt, x.At), end), Fault, "stop", e.Detail}
		if next >= 0 {
			s.To = h.Events[next].At
		}
		explains := func(f fault) bool { return f.Has(s.From) && slices.Contains(f.rows, x.Node) }
		switch {
		case x.Panicked || !x.Killed && x.Stops == 0:
			s.Span, s.Class, s.Label = between(x.At, x.At), Kill, "exit"
		case next < 0 || slices.ContainsFunc(faults, explains):
			continue
		case x.Killed:
			s.Class, s.Label = Kill, "kill"
		}
		exits = append(exits, fault{s, e.Nodes})
	}
	return exits
}

func isStart(e history.Event) bool { return e.Kind == "node" && e.Name == "started" }

// nodeRows shows the faults of each node over its readiness. Each answer holds until the next poll.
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
			if p.Code != 0 {
				spans[node] = extend(spans[node], s, 0)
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

// recoveries shows each wait for convergence that failed, or that followed a fault or a start.
func recoveries(h *history.History, faults []fault) Row {
	row := Row{Name: "recovery"}
	var previous int64
	for _, e := range h.Events {
		c, ok := e.Convergence()
		if !ok {
			continue
		}
		since, took := between(previous, e.At), int64(c.Seconds*1e9)
		s := Span{between(e.At-took, e.At), Converged, text.Duration(took), "converged: " + e.Name}
		if !c.OK {
			s.Class, s.Label, s.Title = Gap, "not converged", c.Why
		}
		if !c.OK || slices.ContainsFunc(faults, func(f fault) bool { return since.Has(f.To) }) ||
			slices.ContainsFunc(h.Events, func(x history.Event) bool { return isStart(x) && since.Has(x.At) }) {
			row.Spans = append(row.Spans, s)
		}
		previous = e.At
	}
	return row
}
