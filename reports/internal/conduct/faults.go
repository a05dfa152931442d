package conduct

import (
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/history"
)

// This file relates faults to the messages and instances that they hit.

// addForMessage adds evidence about the message that has the given records. Reports name the fault that
// was active at the time of the evidence. So if a fault hit one of the records or its ack, the evidence
// takes that fault's time and mentions it.
func (r *Run) addForMessage(f *Finding, p Place, records []*traffic, format string, args ...any) {
	struck := ""
	for _, fault := range r.messageFaults {
		if slices.ContainsFunc(records, func(x *traffic) bool {
			ack := r.acksInFaults[x]
			return slices.Contains(fault.Nodes, x.Instance) && (x.At == fault.Decided || ack != nil && ack.At == fault.Decided)
		}) {
			p.At, struck = fault.Decided, fmt.Sprintf(" The fault: %s struck this message at %s.", fault.Kind,
				seconds(fault.Decided))
		}
	}
	f.addAt(p, "%s%s", fmt.Sprintf(format, args...), struck)
}

func recordsOf(deliveries ...*delivery) (all []*traffic) {
	for _, d := range deliveries {
		all = append(all, d.traffic)
	}
	return all
}

// faultTimesFor returns the times of the faults that affect an instance, each extended by after.
func (r *Run) faultTimesFor(instance string, after int64) (times spans) {
	for _, f := range history.Faults(r.history) {
		if r.affects(f, instance) {
			times = append(times, between(f.Decided, f.Until()+after))
		}
	}
	return times.Merged()
}

// affects reports whether a fault was injected into the given instance or into the cluster.
func (r *Run) affects(f history.FaultRun, instance string) bool {
	isInstance := func(name string) bool { return r.processes[name] != nil }
	onOthers := slices.ContainsFunc(f.Nodes, isInstance) && !slices.Contains(f.Nodes, instance)
	return !onOthers && !f.Noop
}
