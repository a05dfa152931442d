package conduct

import (
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/history"
)

// addAbout adds evidence about a message with these records. Reports name the fault at the time of the evidence.
// So if a fault struck that very message, the evidence has its time and names it. Otherwise it names none.
func (r *Run) addAbout(f *Finding, p Place, records []*traffic, format string, args ...any) {
	struck := ""
	for _, fault := range r.aimed {
		if slices.ContainsFunc(records, func(x *traffic) bool {
			ack := r.answers[x]
			return slices.Contains(fault.Nodes, x.Instance) && (x.At == fault.Decided || ack != nil && ack.At == fault.Decided)
		}) {
			p.At, struck = fault.Decided, fmt.Sprintf(" The fault: %s struck this message at %s.", fault.Kind,
				seconds(fault.Decided))
		}
	}
	f.addAt(p, "%s%s", fmt.Sprintf(format, args...), struck)
}

func deliveries(works ...*work) (all []*traffic) {
	for _, w := range works {
		all = append(all, w.traffic)
	}
	return all
}

// touching returns the times of the faults on an instance or on the cluster, and some time after them.
func (r *Run) touching(instance string, after int64) (times spans) {
	for _, f := range history.Faults(r.history) {
		if r.touches(f, instance) {
			times = append(times, between(f.Decided, f.Until()+after))
		}
	}
	return times.Merged()
}

// touches reports whether a fault was injected into an instance or into the cluster.
func (r *Run) touches(f history.FaultRun, instance string) bool {
	isInstance := func(name string) bool { return r.lives[name] != nil }
	onOthers := slices.ContainsFunc(f.Nodes, isInstance) && !slices.Contains(f.Nodes, instance)
	return !onOthers && !f.Noop
}
