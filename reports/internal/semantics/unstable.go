package semantics

import (
	"cmp"
	"time"

	"github.com/unibus/unibus/reports/history"
)

// This file finds a history's unstable periods. A fault's effects outlast the fault, because
// leaders must be elected and replicas must catch up. A period therefore lasts until the cluster is
// seen to have converged, plus [Aftermath]. If the cluster never converges, the period never ends.
//
// The cluster has converged when the harness has seen that all replicas are current. Times are
// nanoseconds on the history's clock.

// Instability holds the unstable periods of a history: the times in which a deposed leader or a lagging
// replica may respond.
type Instability struct {
	Spans             // the merged periods of faults, operator actions and restarts
	ClockFaults Span  // from the start of the first clock fault to the end of the last; To is 0 for none
	skew        int64 // the most that all clock faults together can have aged a message
	// Unmerged has the individual periods, for a checker that sees every request. It differs from Spans
	// in how long before a node event the period starts:
	//
	//	event        Spans       Unmerged
	//	kill, start  Aftermath   AbruptNodeEvent
	//	exit         no period   AbruptNodeEvent
	//	any other    Aftermath   Aftermath
	Unmerged []Span
}

// HasClockFault reports whether a fault has moved the clock of some node.
func (t Instability) HasClockFault() bool { return t.ClockFaults.To != 0 }

// Names of the node events that package engine records.
const (
	NodeStarted = "started"
	NodeStopped = "stopped with SIGTERM"
	NodeKilled  = "stopped with SIGKILL"
	NodeWiped   = "wiped"
)

// InstabilityOf returns the unstable periods of a history.
func InstabilityOf(h *history.History) (t Instability) {
	for _, f := range history.Faults(h) {
		s := faultPeriod(h, f)
		if f.Traits.Has(history.FaultMovesClock) {
			t.addClockFault(s, skewOf(h, f))
		}
		t.Spans = append(t.Spans, s)
		t.Unmerged = append(t.Unmerged, s)
	}
	for _, e := range Restarts(h) {
		// The period begins before the event, because a stopping node first disconnects its
		// clients.
		s := Between(e.At-Aftermath, RecoveredAt(h, e.At))
		if e.Name != history.NodeExited {
			t.Spans = append(t.Spans, s)
		}
		if e.Name == history.NodeExited || e.Name == NodeStarted || e.Name == NodeKilled {
			s.From = e.At - AbruptNodeEvent
		}
		t.Unmerged = append(t.Unmerged, s)
	}
	t.Spans = t.Merged()
	return t
}

// faultPeriod returns the unstable period of a fault, which cannot act before the harness decides to inject it.
func faultPeriod(h *history.History, f history.FaultRun) Span {
	return Between(f.Decided, RecoveredAt(h, f.Until()))
}

// addClockFault adds a fault that moved a clock by offset during the period s.
func (t *Instability) addClockFault(s Span, offset int64) {
	t.ClockFaults.From = min(cmp.Or(t.ClockFaults.From, s.From), s.From) // From is 0 before the first
	t.ClockFaults.To = max(t.ClockFaults.To, s.To)
	maxDrift := s.To - s.From // a clock drifts by 100% at most
	t.skew = SaturatingAdd(SaturatingAdd(t.skew, offset), maxDrift)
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

// EarliestExpiry returns the earliest time at which any node's clock may consider a message expired, given
// when it was stored and its lifetime. A clock fault can bring that time forward by the total skew,
// but not to before the first clock fault began. For example, a message stored at 10s with a lifetime of
// 60s is due at about 70s. With a total skew of 45s it may expire at about 25s, or at 30s if the fault began then.
func (t Instability) EarliestExpiry(storedAt, lifetime int64) int64 {
	due := SaturatingAdd(storedAt-ClockSlack, lifetime)
	if due == Forever || !t.HasClockFault() || storedAt > t.ClockFaults.To {
		return due
	}
	skewedDue := due - min(t.skew, lifetime)
	notBefore := max(storedAt, t.ClockFaults.From)
	return min(due, max(skewedDue, notBefore))
}

// RecoveredAt returns when a fault that ended at t has certainly stopped disturbing clients.
func RecoveredAt(h *history.History, t int64) int64 {
	return SaturatingAdd(ConvergedAt(h, t), Aftermath)
}

// ConvergedAt returns the first time at or after t at which all replicas were seen to be current, or
// Forever.
func ConvergedAt(h *history.History, t int64) int64 {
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
	workload := Span{From: Forever, To: 0} // empty at first; grows to cover every operation
	for i := range h.Ops {
		workload = Span{min(workload.From, h.Ops[i].Invoke), max(workload.To, h.Ops[i].Complete)}
	}
	for i := range h.Events {
		e := &h.Events[i]
		// NodeWatched and NodeMayExit are notes by the harness, not changes of a node.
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
			all = append(all, faultPeriod(h, f))
		}
	}
	return all.Merged()
}
