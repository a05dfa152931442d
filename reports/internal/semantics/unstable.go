package semantics

import (
	"cmp"
	"time"

	"github.com/unibus/unibus/reports/history"
)

// This file finds a history's unstable periods. A fault's effects outlast the fault, because
// leaders must be elected and replicas must catch up. A period therefore lasts until the cluster is
// seen to have converged, plus [Aftermath]. If the cluster never converges, the period never ends.

// Trouble holds the unstable periods of a history: the times in which a deposed leader or a lagging
// replica may respond.
type Trouble struct {
	Spans        // the merged periods of faults, operator actions and restarts
	Clocks Span  // from the start of the first clock fault to the end of the last; To is 0 for none
	skew   int64 // the most that all clock faults together can have aged a message
	// Each has the periods unmerged, for a checker that sees every request. Unlike Spans, it
	// includes node exits, and starts the period of a kill, an exit or a start only
	// [AbruptNodeEvent] before the event.
	Each []Span
}

// Names of the node events that package engine records.
const (
	NodeStarted = "started"
	NodeStopped = "stopped with SIGTERM"
	NodeKilled  = "stopped with SIGKILL"
	NodeWiped   = "wiped"
)

// TroubleOf returns the unstable periods of a history.
func TroubleOf(h *history.History) (t Trouble) {
	for _, f := range history.Faults(h) {
		s := Span{f.Decided, Recovered(h, f.Until())}
		if f.Traits.Has(history.FaultMovesClock) {
			t.Clocks = Span{min(cmp.Or(t.Clocks.From, s.From), s.From), max(t.Clocks.To, s.To)}
			t.skew = Later(Later(t.skew, skewOf(h, f)), s.To-s.From) // a clock drifts by 100 % at most
		}
		t.Spans, t.Each = append(t.Spans, s), append(t.Each, s)
	}
	for _, e := range Restarts(h) {
		s := Span{e.At - Aftermath, Recovered(h, e.At)}
		if e.Name != history.NodeExited {
			t.Spans = append(t.Spans, s)
		}
		if e.Name == history.NodeExited || e.Name == NodeStarted || e.Name == NodeKilled {
			s.From = e.At - AbruptNodeEvent
		}
		t.Each = append(t.Each, s)
	}
	t.Spans = t.Merged()
	return t
}

// skewOf returns the clock offset of a fault, or Forever if the history does not record it.
func skewOf(h *history.History, f history.FaultRun) int64 {
	for i := range h.Events {
		if seconds, ok := h.Events[i].Data[history.DataSkew].(float64); ok && h.Events[i].Name == f.Name {
			return int64(seconds * float64(time.Second))
		}
	}
	return Forever
}

// Expires returns the earliest time at which any node's clock may consider a message expired, given
// when it was stored and its lifetime. A clock fault can bring that time forward by the total skew,
// but not to before the first clock fault began.
func (t Trouble) Expires(storedAt, lifetime int64) int64 {
	due := Later(storedAt-ClockSlack, lifetime)
	if due == Forever || t.Clocks.To == 0 || storedAt > t.Clocks.To {
		return due
	}
	return min(due, max(storedAt, t.Clocks.From, due-min(t.skew, lifetime)))
}

// Recovered returns when a fault that ended at t has certainly stopped disturbing clients.
func Recovered(h *history.History, t int64) int64 { return Later(Converged(h, t), Aftermath) }

// Converged returns the first time at or after t at which all replicas were seen to be current, or
// Forever.
func Converged(h *history.History, t int64) int64 {
	for i := range h.Events {
		if e := &h.Events[i]; e.At >= t {
			if c, ok := e.Convergence(); ok && c.OK {
				return e.At
			}
		}
	}
	return Forever
}

// Restarts returns the node events, such as stops, exits and starts, between the start of the first
// operation and the end of the last.
func Restarts(h *history.History) (all []*history.Event) {
	workload := Span{Forever, 0}
	for i := range h.Ops {
		workload = Span{min(workload.From, h.Ops[i].Invoke), max(workload.To, h.Ops[i].Complete)}
	}
	for i := range h.Events {
		e := &h.Events[i]
		if e.Kind == "node" && e.Name != history.NodeWatched && e.Name != history.NodeMayExit && workload.Has(e.At) {
			all = append(all, e)
		}
	}
	return all
}

// LosesBuffers is the set of fault traits under which a node may stop without saving its state.
const LosesBuffers = history.FaultKills | history.FaultFailsDisk

// FaultsWith returns the merged unstable periods of the faults that have any of the given traits.
func FaultsWith(h *history.History, traits history.FaultTraits) (all Spans) {
	for _, f := range history.Faults(h) {
		if f.Traits.Has(traits) {
			all = append(all, Span{f.Decided, Recovered(h, f.Until())})
		}
	}
	return all.Merged()
}
