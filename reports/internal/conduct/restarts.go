package conduct

import (
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// longestTimeout is how long a program may wait for something that a fault has taken, before it gives up.
const longestTimeout = 60 * second

// Restarts finds instances with more exits with an error than are allowed. An exit under a fault does not count, if
// a restart and new work follow.
func (r *Run) Restarts(allowed int) (rep Report) {
	failed := rep.proof("out-of-bounds", "Exits with an error that had no fault before them, or no work after them", "")
	restarted := rep.hint("exited-under-fault", "Exits under a fault, after which the instance worked again",
		fixKeepRestarting)
	var exits groups[string, []*traffic]
	for _, x := range r.of(history.AppExit) {
		if x.Outcome == history.Failed {
			own := exits.at(x.Instance)
			*own = append(*own, x)
			rep.Examined++
		}
	}
	for instance, own := range exits.all {
		var counted []*traffic
		worked := r.timesOfWork(instance)
		for _, x := range *own {
			next, _ := slices.BinarySearch(worked, x.At)
			if next == len(worked) || !r.underFault(x, worked[:next]) {
				counted = append(counted, x)
				continue
			}
			restarted.addAt(placeOf(x), "%s, and worked again at %s.", endedByItself(x), seconds(worked[next]))
		}
		if len(counted) > allowed {
			for _, x := range counted {
				failed.addAt(placeOf(x), "%s.", endedByItself(x))
			}
		}
	}
	rep.Summary = fmt.Sprintf("%d of %d exits with an error came under a fault, and a restart and new work followed.",
		restarted.Count, rep.Examined)
	return rep
}

// timesOfWork returns when an instance got something done, in order. A delivery counts only in a life that does not
// end by itself: it may be the very message at which the instance crashes.
func (r *Run) timesOfWork(instance string) (times []int64) {
	for _, x := range r.history.Traffic {
		if x.Instance != instance || x.Kind == history.AppStart {
			continue
		}
		life := r.lifeOf(x)
		survived := x.Kind == history.AppDeliver && life.endedBy != history.ByApplication
		if x.At < life.end && (survived || r.showsReturn(x)) {
			times = append(times, x.At)
		}
	}
	slices.Sort(times)
	return times
}

// underFault reports whether a fault explains an exit, after work at some times. A fault that is long over, or that
// is on another instance, does so only if the work stopped at it.
func (r *Run) underFault(exit *traffic, worked []int64) bool {
	if r.touching(exit.Instance, semantics.AppAftermath).Have(exit.At) {
		return true
	}
	idle := between(exit.At-longestTimeout, exit.At)
	if len(worked) > 0 {
		idle.From = max(idle.From, worked[len(worked)-1])
	}
	if r.touching(exit.Instance, 0).Overlap(idle) {
		return true
	}
	return slices.ContainsFunc(history.Faults(r.history), func(f history.FaultRun) bool {
		wasDown := f.Until()-f.Decided >= slowAck // a fault at a message of another instance takes no time
		return wasDown && !f.Noop && between(f.Decided, f.Until()).Overlaps(idle)
	})
}
