package semantics

import (
	"cmp"
	"time"

	"github.com/unibus/unibus/reports/history"
)

// Trouble is the times in which deposed leaders and lagging replicas may answer.
type Trouble struct {
	Spans        // of faults, operator actions and restarts, with their aftermath
	Clocks Span  // from the first wrong clock to the end of the last; To is 0 for none
	skew   int64 // by which they may have aged a message, all together
	// Each has them one by one, for a judge that sees every request. Exits count too, and only a node that
	// sends its clients away disturbs them long before it has stopped.
	Each []Span
}

// Names of the events of nodes that package engine records.
const (
	NodeStarted = "started"
	NodeStopped = "stopped with SIGTERM"
	NodeKilled  = "stopped with SIGKILL"
	NodeWiped   = "wiped"
)

// TroubleOf finds the troubled times of a record.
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

// skewOf is Forever if the record does not say how wrong the clock was.
func skewOf(h *history.History, f history.FaultRun) int64 {
	for i := range h.Events {
		if seconds, ok := h.Events[i].Data[history.DataSkew].(float64); ok && h.Events[i].Name == f.Name {
			return int64(seconds * float64(time.Second))
		}
	}
	return Forever
}

// Expires returns the earliest time at which the life of a message may be over, by any node's clock.
func (t Trouble) Expires(born, life int64) int64 {
	due := Later(born-ClockSlack, life)
	if due == Forever || t.Clocks.To == 0 || born > t.Clocks.To {
		return due
	}
	return min(due, max(born, t.Clocks.From, due-min(t.skew, life)))
}

// Recovered returns when a fault that ended at t has certainly stopped disturbing clients.
func Recovered(h *history.History, t int64) int64 { return Later(Converged(h, t), Aftermath) }

// Converged returns when all replicas were first seen to be current, from t on.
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

// Restarts returns the stops, exits and starts of nodes while clients worked.
func Restarts(h *history.History) (all []*history.Event) {
	work := Span{Forever, 0}
	for i := range h.Ops {
		work = Span{min(work.From, h.Ops[i].Invoke), max(work.To, h.Ops[i].Complete)}
	}
	for i := range h.Events {
		e := &h.Events[i]
		if e.Kind == "node" && e.Name != history.NodeWatched && e.Name != history.NodeMayExit && work.Has(e.At) {
			all = append(all, e)
		}
	}
	return all
}

// LosesBuffers are the traits of the faults in which a node may stop without saving its state.
const LosesBuffers = history.FaultKills | history.FaultFailsDisk

// FaultsWith returns the times of the faults that have one of some traits, with their aftermath.
func FaultsWith(h *history.History, traits history.FaultTraits) (all Spans) {
	for _, f := range history.Faults(h) {
		if f.Traits.Has(traits) {
			all = append(all, Span{f.Decided, Recovered(h, f.Until())})
		}
	}
	return all.Merged()
}
