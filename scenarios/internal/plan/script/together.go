package script

import (
	"cmp"
	"fmt"
	"reflect"
	"regexp"
	"slices"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
)

// This file combines several scripts into one, so that they can share a cluster and its slow restarts. A script is
// a list of steps: requests, waits, and steps that inject a fault, heal (end) it, or wait for the cluster to
// converge.

// Streams returns the names of the streams that the script creates, in order.
func (s Script) Streams() (names []string) {
	for _, step := range s.Steps {
		if call := step.Call(); call.API == CreateStream && !slices.Contains(names, call.Stream) {
			names = append(names, call.Stream)
		}
	}
	return names
}

var word = regexp.MustCompile(`[\w-]+`)

// Prefixed returns a copy of the script with prefix added to its stream names, payloads and batch IDs, so that it can
// share a cluster with other scripts. Stream names are replaced wherever they occur as a word. Each subject must
// therefore contain the name of one of the script's streams, or it would not become unique.
func (s Script) Prefixed(prefix string) Script {
	streams := s.Streams()
	rename := func(text string) string {
		return word.ReplaceAllStringFunc(text, func(w string) string {
			if slices.Contains(streams, w) {
				return prefix + w
			}
			return w
		})
	}
	return Script{Steps: mapSteps(s.Steps, func(step *Step) {
		if step.Call().API == Publish && step.Data != "" {
			step.Data = prefix + step.Data // the model identifies a message by its payload
		}
		step.Subject = rename(step.Subject)
		step.Data = rename(step.Data)
		step.Stream = rename(step.Stream)
		step.Header = mapHeader(step.Header, func(key, value string) string {
			if key == "Nats-Batch-Id" { // the model identifies a batch by its ID
				return prefix + rename(value)
			}
			return rename(value)
		})
		step.Fault.Target.Stream = rename(step.Fault.Target.Stream)
		step.Want = rename(step.Want)
	})}
}

// Merge merges scripts that use disjoint streams. Scripts with the same faults run in parallel and reach each fault
// at the same moment. Scripts with different faults run one after another. No wait gets shorter. Here a and b share a
// kill, and c follows:
//
//	a:  create ── wait 5s ── publish ─┐      ┌─ get
//	b:             create ── wait 1s ─┴ kill ┘
//	c:                                              create ── stop
func Merge(scripts ...Script) (joined Script) {
	var groups []group
	for _, s := range scripts {
		g := groupOf(s)
		if i := slices.IndexFunc(groups, g.sameBarriers); i >= 0 {
			groups[i].add(g)
		} else {
			groups = append(groups, g)
		}
	}
	for i, g := range groups {
		for n, barrier := range g.barriers {
			// A label pairs a fault with its Heal step. Every group numbers its labels from f1, so make them
			// unique.
			if barrier.Do != Converge {
				barrier.Fault.Label += fmt.Sprint("-of-", i+1)
			}
			joined.Steps = append(joined.Steps, interleave(g.phases[n])...)
			joined.Steps = append(joined.Steps, barrier)
		}
		lastPhase := g.phases[len(g.barriers)]
		joined.Steps = append(joined.Steps, interleave(lastPhase)...)
	}
	return joined
}

// A group is a set of scripts with the same barriers. A barrier is a Fault, Heal or Converge step. It affects the whole
// cluster, so it runs once for all scripts of the group:
//
//	phases[0], barriers[0], phases[1], barriers[1], ..., phases[len(barriers)]
type group struct {
	barriers []Step
	phases   []phase
}

// A phase holds the steps between two barriers, as one list for each script of a group.
type phase [][]Step

// add adds the scripts of other, which must have the same barriers, to g.
func (g *group) add(other group) {
	for n := range other.phases {
		g.phases[n] = append(g.phases[n], other.phases[n]...)
	}
}

// groupOf returns a group that contains only s. It renumbers the fault labels, so that scripts whose faults differ only
// in their labels compare equal.
func groupOf(s Script) (g group) {
	begin := 0
	for i, step := range s.Steps {
		if step.Do != Fault && step.Do != Heal && step.Do != Converge {
			continue
		}
		faultIndex := slices.IndexFunc(s.Faults(), func(f engine.StepSpec) bool { return f.Label == step.Fault.Label })
		step.Fault.Label = "" // for a Converge step, which belongs to no fault
		if faultIndex >= 0 {
			step.Fault.Label = fmt.Sprint("f", faultIndex+1)
		}
		g.barriers = append(g.barriers, step)
		g.phases = append(g.phases, phase{s.Steps[begin:i]})
		begin = i + 1
	}
	g.phases = append(g.phases, phase{s.Steps[begin:]})
	return g
}

func (g group) sameBarriers(o group) bool { return reflect.DeepEqual(g.barriers, o.barriers) }

// interleave merges lists of steps so that all lists end at the same moment, assuming that only waits take time.
// Aligning the ends preserves each step's distance from the fault that follows.
func interleave(lists [][]Step) (merged []Step) {
	type scheduled struct {
		step      Step
		remaining faults.Duration // the sum of the waits from this step to the end of its list
	}
	var all []scheduled
	for _, steps := range lists {
		var remaining faults.Duration
		for _, step := range steps {
			remaining += step.For
		}
		for _, step := range steps {
			all = append(all, scheduled{step: step, remaining: remaining})
			remaining -= step.For
		}
	}
	slices.SortStableFunc(all, func(a, b scheduled) int { return cmp.Compare(b.remaining, a.remaining) })
	for i, current := range all {
		if current.step.Do != Wait {
			merged = append(merged, current.step)
		}
		// Wait until the next step of any list is due or, after the last step, until the end.
		pause := current.remaining
		if i+1 < len(all) {
			pause -= all[i+1].remaining
		}
		if pause > 0 {
			merged = append(merged, Step{Do: Wait, For: pause})
		}
	}
	return merged
}
