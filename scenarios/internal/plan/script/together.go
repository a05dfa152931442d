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

// Streams lists those that a script creates.
func (s Script) Streams() (names []string) {
	for _, step := range s.Steps {
		if call := step.Call(); call.API == CreateStream && !slices.Contains(names, call.Stream) {
			names = append(names, call.Stream)
		}
	}
	return names
}

var word = regexp.MustCompile(`[\w-]+`)

// Prefixed returns the script with other names of streams and other payloads, so that it can share a cluster. Each
// of its subjects must contain the name of one of its streams.
func (s Script) Prefixed(prefix string) Script {
	streams := s.Streams()
	rename := func(text string) string {
		return word.ReplaceAllStringFunc(text, func(w string) string {
			return labelIf(slices.Contains(streams, w), prefix) + w
		})
	}
	return Script{Steps: each(s.Steps, func(step *Step) {
		if step.Call().API == Publish && step.Data != "" {
			step.Data = prefix + step.Data // the model knows a message by its payload
		}
		step.Subject, step.Data, step.Stream = rename(step.Subject), rename(step.Data), rename(step.Stream)
		step.Header = mapValues(step.Header, func(key, value string) string {
			return labelIf(key == "Nats-Batch-Id", prefix) + rename(value) // and a batch by its id
		})
		step.Fault.Target.Stream, step.Want = rename(step.Fault.Target.Stream), rename(step.Want)
	})}
}

// Together makes one script of several that use different streams. Scripts with the same faults run side by side, and
// reach each fault at the same moment. The others follow. No wait gets shorter.
//
//	a:  create ── wait 5s ── publish ─┐      ┌─ get
//	b:             create ── wait 1s ─┴ kill ┘
//	c:                                              create ── stop
func Together(scripts ...Script) (joined Script) {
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
			shared.Fault.Label += labelIf(shared.Do != Converge, fmt.Sprint("-of-", i+1))
			joined.Steps = append(append(joined.Steps, interleave(g.phases[n])...), shared)
		}
		joined.Steps = append(joined.Steps, interleave(g.phases[len(g.shared)])...)
	}
	return joined
}

// A group is scripts with the same faults.
type group struct {
	shared []Step     // act on the whole cluster
	phases [][][]Step // the steps of each script before each shared one, and after the last
}

func groupOf(s Script) (g group) {
	begin := 0
	for i, step := range s.Steps {
		if step.Do != Fault && step.Do != Heal && step.Do != Converge {
			continue
		}
		first := slices.IndexFunc(s.Faults(), func(f engine.StepSpec) bool { return f.Label == step.Fault.Label })
		step.Fault.Label = labelIf(first >= 0, fmt.Sprint("f", first+1))
		g.shared, g.phases, begin = append(g.shared, step), append(g.phases, [][]Step{s.Steps[begin:i]}), i+1
	}
	g.phases = append(g.phases, [][]Step{s.Steps[begin:]})
	return g
}

func (g group) sameFaults(o group) bool { return reflect.DeepEqual(g.shared, o.shared) }

// interleave merges lists of steps so that all end at the same moment.
func interleave(lists [][]Step) (merged []Step) {
	type due struct {
		step Step
		left faults.Duration // of the waits from this step on
	}
	var all []due
	for _, steps := range lists {
		var left faults.Duration
		for _, step := range steps {
			left += step.For
		}
		for _, step := range steps {
			all, left = append(all, due{step, left}), left-step.For
		}
	}
	slices.SortStableFunc(all, func(a, b due) int { return cmp.Compare(b.left, a.left) })
	for i, d := range all {
		if d.step.Do != Wait {
			merged = append(merged, d.step)
		}
		if i+1 < len(all) {
			d.left -= all[i+1].left
		}
		if d.left > 0 {
			merged = append(merged, Step{Do: Wait, For: d.left})
		}
	}
	return merged
}
