package conduct

import (
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/reports/text"
)

// This file checks the user's application for exits with an error. Exiting during a fault and being restarted is a
// valid way to recover, so such an exit is only a warning if the instance then works again. An instance is one
// replica of the application, and a process one execution of it.

// longestTimeout is the longest time that a program is assumed to wait for a response that a fault
// dropped, before it exits.
const longestTimeout = 60 * second

// Restarts finds instances that exited with an error more than allowed times. An exit does not count if
// a fault explains it and the instance worked again afterwards.
func (r *Run) Restarts(allowed int) (rep Report) {
	failed := rep.newFailure("out-of-bounds",
		"{exit|exits} with an error had no preceding fault, or {was|were} not followed by new work", "")
	restarted := rep.newWarning("exited-under-fault",
		"{exit|exits} happened during a fault, and the instance worked again afterwards", fixKeepRestarting)
	var exits orderedMap[string, []*traffic]
	for _, x := range r.records(history.AppExit) {
		if x.Outcome == history.Failed {
			failures := exits.getOrCreate(x.Instance)
			*failures = append(*failures, x)
			rep.Examined++
		}
	}
	for instance, failures := range exits.all {
		var counted []*traffic
		workedAt := r.timesOfWork(instance)
		for _, x := range *failures {
			next, _ := slices.BinarySearch(workedAt, x.At) // the first work after the exit, if any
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
	rep.Summary = fmt.Sprintf("%d of %s happened during a fault, and the instance then restarted and worked again.",
		restarted.Count, text.Count(rep.Examined, "{exit|exits} with an error"))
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
	// The exit came during a fault that affects the instance, or during the elections and reconnects after it.
	if r.faultTimesFor(exit.Instance, semantics.AppAftermath).Contain(exit.At) {
		return true
	}
	// Or the instance was still waiting, without progress, for a response that such a fault dropped.
	idle := between(exit.At-longestTimeout, exit.At)
	if len(workedAt) > 0 {
		idle.From = max(idle.From, workedAt[len(workedAt)-1])
	}
	if r.faultTimesFor(exit.Instance, 0).Overlap(idle) {
		return true
	}
	// Or it was waiting for another instance that a fault had taken down. A Noop fault was deliberately not injected.
	return slices.ContainsFunc(history.Faults(r.history), func(f history.FaultRun) bool {
		began := f.Decided
		// A fault that only hits one message of another instance takes no time. slowAckThreshold is the margin for that.
		wasDown := f.Until()-began >= slowAckThreshold
		return wasDown && !f.Noop && between(began, f.Until()).Overlaps(idle)
	})
}
