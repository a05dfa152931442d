package conduct

import (
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/history"
)

// This file relates injected faults to the messages and instances (replicas of the application) that they hit, so
// that a finding about the application's behaviour can name the fault that provoked it.

// addForMessage adds evidence about the message that has the given records. Reports name the fault that
// was active at the time of the evidence. So if a fault hit one of the records or its ack, the evidence
// takes that fault's time and mentions it.
func (r *Run) addForMessage(finding *Finding, place Place, records []*traffic, format string, args ...any) {
	faultNote := ""
	for _, fault := range r.messageFaults {
		// A fault on a single message, such as a dropped ack, begins at exactly the time of that message's record.
		began, victims := fault.Decided, fault.Nodes
		wasHit := func(record *traffic) bool {
			ack := r.acksInFaults[record]
			return slices.Contains(victims, record.Instance) && (record.At == began || ack != nil && ack.At == began)
		}
		if slices.ContainsFunc(records, wasHit) {
			place.At = began
			faultNote = fmt.Sprintf(" The fault: %s struck this message at %s.", fault.Kind, seconds(began))
		}
	}
	finding.addAt(place, "%s%s", fmt.Sprintf(format, args...), faultNote)
}

func recordsOf(deliveries ...*delivery) (all []*traffic) {
	for _, d := range deliveries {
		all = append(all, d.traffic)
	}
	return all
}

// faultTimesFor returns the periods of the faults that affect an instance, each extended by after nanoseconds.
func (r *Run) faultTimesFor(instance string, after int64) (times spans) {
	for _, f := range history.Faults(r.history) {
		if r.affects(f, instance) {
			began := f.Decided
			times = append(times, between(began, f.Until()+after))
		}
	}
	return times.Merged()
}

// affects reports whether a fault was injected into the given instance, a dependency or the cluster, and was not a
// no-op. A fault's Nodes may name servers or instances.
func (r *Run) affects(f history.FaultRun, instance string) bool {
	isClient := func(name string) bool { return r.processes[name] != nil && !r.dependencies[name] }
	onOthers := slices.ContainsFunc(f.Nodes, isClient) && !slices.Contains(f.Nodes, instance)
	return !onOthers && !f.Noop
}
