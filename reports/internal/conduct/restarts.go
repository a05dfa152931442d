package conduct

import (
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file checks exits with an error. Exiting during a fault and being restarted is a valid way to
// recover, so such an exit is only a warning if the instance then works again.

// longestTimeout is the longest time that a program is assumed to wait for a response that a fault
// dropped, before it exits.
const longestTimeout = 60 * second

// Restarts finds instances that exited with an error more than allowed times. An exit does not count if
// a fault explains it and the instance worked again afterwards.
func (r *Run) Restarts(allowed int) (rep Report) {
	failed := rep.proof("out-of-bounds", "Exits with an error that had no fault before them, or no work after them", "")
	restarted := rep.hint("exited-under-fault", "Exits under a fault, after which the instance worked again",
		fixKeepRestarting)
	var exits groups[string, []*traffic]
	for _, x := range r.of(history.AppExit) {
		if x.Outcome == history.Failed {
			failures := exits.at(x.Instance)
			*failures = append(*failures, x)
			rep.Examined++
		}
	}
	for instance, failures := range exits.all {
		var counted []*traffic
		workedAt := r.timesOfWork(instance)
		for _, x := range *failures {
			next, _ := slices.BinarySearch(workedAt, x.At)
			if next == len(workedAt) || !r.underFault(x, workedAt[:next]) {
				counted = append(counted, x)
				continue
			}
			restarted.addAt(placeOf(x), "%s, and worked again at %s.", describeExit(x), seconds(workedAt[next]))
		}
		if len(counted) > allowed {
			for _, x := range counted {
				failed.addAt(placeOf(x), "%s.", describeExit(x))
			}
		}
	}
	rep.Summary = fmt.Sprintf("%d of %d exits with an error came under a fault, and a restart and new work followed.",
		restarted.Count, rep.Examined)
	return rep
}

// timesOfWork returns the sorted times at which an instance made progress. A delivery counts only if
// the process did not exit by itself, since it may be the message that crashed the process.
func (r *Run) timesOfWork(instance string) (times []int64) {
	for _, x := range r.history.Traffic {
		if x.Instance != instance || x.Kind == history.AppStart {
			continue
		}
		process := r.processOf(x)
		survived := x.Kind == history.AppDeliver && process.endedBy != history.ByApplication
		if x.At < process.end && (survived || r.showsRecovery(x)) {
			times = append(times, x.At)
		}
	}
	slices.Sort(times)
	return times
}

// underFault reports whether a fault explains an exit. workedAt has the earlier times at which the
// instance made progress. A fault that ended long before, or that was on another instance, explains the
// exit only if the instance has made no progress since.
func (r *Run) underFault(exit *traffic, workedAt []int64) bool {
	if r.faultTimesFor(exit.Instance, semantics.AppAftermath).Have(exit.At) {
		return true
	}
	idle := between(exit.At-longestTimeout, exit.At)
	if len(workedAt) > 0 {
		idle.From = max(idle.From, workedAt[len(workedAt)-1])
	}
	if r.faultTimesFor(exit.Instance, 0).Overlap(idle) {
		return true
	}
	return slices.ContainsFunc(history.Faults(r.history), func(f history.FaultRun) bool {
		wasDown := f.Until()-f.Decided >= slowAck // a fault at a message of another instance takes no time
		return wasDown && !f.Noop && between(f.Decided, f.Until()).Overlaps(idle)
	})
}
