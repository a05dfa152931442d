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
			return stringIf(slices.Contains(streams, w), prefix) + w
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
			return stringIf(key == "Nats-Batch-Id", prefix) + rename(value) // and a batch by its ID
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
		if i := slices.IndexFunc(groups, g.sameFaults); i >= 0 {
			for n := range g.phases {
				groups[i].phases[n] = append(groups[i].phases[n], g.phases[n]...)
			}
		} else {
			groups = append(groups, g)
		}
	}
	for i, g := range groups {
		for n, shared := range g.shared {
			// A label pairs a fault with its Heal step. Every group numbers its labels from f1, so make them
			// unique.
			shared.Fault.Label += stringIf(shared.Do != Converge, fmt.Sprint("-of-", i+1))
			joined.Steps = append(joined.Steps, interleave(g.phases[n])...)
			joined.Steps = append(joined.Steps, shared)
		}
		joined.Steps = append(joined.Steps, interleave(g.phases[len(g.shared)])...)
	}
	return joined
}

// A group is a set of scripts with the same Fault, Heal and Converge steps.
type group struct {
	shared []Step     // the Fault, Heal and Converge steps, which affect the whole cluster
	phases [][][]Step // phases[i][k] is script k's steps before shared[i]; the last phase follows them all
}

// groupOf returns a group that contains only s. It renumbers the fault labels, so that scripts whose faults differ only
// in their labels compare equal.
func groupOf(s Script) (g group) {
	begin := 0
	for i, step := range s.Steps {
		if step.Do != Fault && step.Do != Heal && step.Do != Converge {
			continue
		}
		first := slices.IndexFunc(s.Faults(), func(f engine.StepSpec) bool { return f.Label == step.Fault.Label })
		step.Fault.Label = stringIf(first >= 0, fmt.Sprint("f", first+1))
		g.shared = append(g.shared, step)
		g.phases = append(g.phases, [][]Step{s.Steps[begin:i]})
		begin = i + 1
	}
	g.phases = append(g.phases, [][]Step{s.Steps[begin:]})
	return g
}

func (g group) sameFaults(o group) bool { return reflect.DeepEqual(g.shared, o.shared) }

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
			all = append(all, scheduled{step, remaining})
			remaining -= step.For
		}
	}
	slices.SortStableFunc(all, func(a, b scheduled) int { return cmp.Compare(b.remaining, a.remaining) })
	for i, d := range all {
		if d.step.Do != Wait {
			merged = append(merged, d.step)
		}
		// Wait until the next step of any list is due or, after the last step, until the end.
		if i+1 < len(all) {
			d.remaining -= all[i+1].remaining
		}
		if d.remaining > 0 {
			merged = append(merged, Step{Do: Wait, For: d.remaining})
		}
	}
	return merged
}
