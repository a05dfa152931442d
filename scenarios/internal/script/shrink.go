package script

import (
	"cmp"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/planner"
)

// A Try runs steps. If they fail as wanted, it returns them as [Script.Answered] does, and otherwise nil.
type Try func(steps []Step) ([]Step, error)

// Shrink makes one pass over failing steps. It removes streams, kinds of requests, single steps and options,
// and simplifies the rest. After an error it returns the smallest steps so far.
func Shrink(steps []Step, try Try) ([]Step, error) {
	s := &shrinker{steps: steps, try: try}
	s.removeGroups(func(_ int, step Step) string { return step.Stream })
	s.removeGroups(func(_ int, step Step) string { return labelIf(step.reads(), "reads") })
	s.removeGroups(func(_ int, step Step) string { return step.Fault.Label })
	s.simplifyFaults()
	s.simplifyPace()
	s.removeGroups(func(_ int, step Step) string { return step.Call().Consumer })
	s.removeGroups(func(_ int, step Step) string { return labelIf(step.Call().API != CreateStream, step.Call().API) })
	s.removeGroups(func(i int, step Step) string { return labelIf(step.Do != Wait, strconv.Itoa(i)) })
	s.simplifyPace()
	s.removeGroups(func(i int, step Step) string { return labelIf(step.Do == Wait, strconv.Itoa(i)) })
	s.foldUpdates()
	s.removeOptions()
	s.simplifyEach()
	return s.steps, s.err
}

// Guesses returns steps that may fail as the whole script does, the simplest first. Most failures need only their
// own stream, if that is known, and many need no fault but a restart at the end.
func (s Script) Guesses(stream string) [][]Step {
	needed := map[string]bool{"": true, stream: true}
	for _, step := range s.Steps {
		var copies nats.StreamConfig
		if step.Stream == stream && step.config() != nil && json.Unmarshal([]byte(step.Data), &copies) == nil {
			for _, origin := range append(copies.Sources, copies.Mirror) {
				needed[cmp.Or(origin, &nats.StreamSource{}).Name] = true
			}
		}
	}
	own := tidy(without(s.Steps, func(i int) bool { return stream != "" && !needed[s.Steps[i].Stream] }))
	calm := tidy(without(own, func(i int) bool { return own[i].Do == Fault || own[i].Do == Converge }))
	kill := func(t faults.Target) []Step {
		return append(slices.Clone(calm), Step{Do: Fault, Fault: engine.StepSpec{Verb: "kill", Label: "f1", Target: t}})
	}
	return [][]Step{calm, kill(faults.Target{Role: faults.RoleAll}),
		kill(faults.Target{Role: faults.RoleFollower, Stream: stream}), own, s.Steps}
}

type shrinker struct {
	steps []Step
	try   Try
	err   error // ends all tries
}

func labelIf(condition bool, label string) string {
	if condition {
		return label
	}
	return ""
}

// keep goes on with other steps, if they fail too.
func (s *shrinker) keep(steps []Step) bool {
	steps = tidy(steps)
	if s.err != nil || len(steps) == 0 || reflect.DeepEqual(steps, s.steps) {
		return false
	}
	steps, s.err = s.try(steps)
	if steps != nil {
		s.steps = steps
	}
	return steps != nil
}

// reduce finds few of the names that are enough. with returns the steps that have only some of them.
func (s *shrinker) reduce(names []string, with func(kept map[string]bool) []Step) {
	seen := map[string]bool{"": true}
	var distinct []string
	for _, name := range slices.Backward(names) { // late steps depend on early ones
		if !seen[name] {
			distinct, seen[name] = append(distinct, name), true
		}
	}
	_, _ = planner.Reduce(distinct, func(some []string) (bool, error) { // s has the result
		kept := map[string]bool{"": true}
		for _, name := range some {
			kept[name] = true
		}
		return s.keep(with(kept)), s.err
	})
}

// removeGroups removes the steps of a group together. Those of the group "" stay.
func (s *shrinker) removeGroups(group func(int, Step) string) {
	all, groups := s.steps, make([]string, len(s.steps))
	for i, step := range all {
		groups[i] = group(i, step)
	}
	s.reduce(groups, func(kept map[string]bool) []Step {
		return without(all, func(i int) bool { return !kept[groups[i]] })
	})
}

// essential are the options that name an object, or whose default differs between clients and the server.
var essential = []string{"name", "durable_name", "description", "subjects", "storage", "ack_policy", "deliver_policy"}

// removeOptions removes an option or a header from all steps at once.
func (s *shrinker) removeOptions() {
	all, names := s.steps, []string{}
	for _, step := range all {
		names = slices.AppendSeq(slices.AppendSeq(names, maps.Keys(step.config().without(essential...))),
			maps.Keys(step.Header))
	}
	slices.Sort(names)
	s.reduce(names, func(kept map[string]bool) []Step {
		gone := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return kept[name] })
		return each(all, func(step *Step) {
			*step = step.withConfig(func(o object) object { return o.without(gone...) })
			step.Header = mapValues(step.Header, func(key, value string) string { return labelIf(kept[key], value) })
		})
	})
}

// foldUpdates creates a stream with the options that it got later.
func (s *shrinker) foldUpdates() {
	for i := 0; i < len(s.steps); i++ {
		if update := s.steps[i]; update.Call().API == UpdateStream {
			s.keep(each(slices.Delete(slices.Clone(s.steps), i, i+1), func(step *Step) {
				if step.Call().API == CreateStream && step.Stream == update.Stream {
					step.Data = update.Data
				}
			}))
		}
	}
}

// simplifyPace aims at one client that sends one request after the other.
func (s *shrinker) simplifyPace() {
	s.keep(each(s.steps, func(step *Step) { step.Node = "" }))
	s.keep(each(s.steps, func(step *Step) { step.Async = false }))
	for _, limit := range []faults.Duration{maxWait, faults.Duration(time.Second), faults.Duration(time.Second / 10)} {
		if s.keep(without(s.steps, func(i int) bool { return s.steps[i].Do == Wait && s.steps[i].For < limit })) {
			break
		}
	}
}

// simplifyFaults aims at faults that any test can make, and that do not depend on which node leads.
func (s *shrinker) simplifyFaults() {
	const most = 6 // of more faults, the next pass removes some
	all := Script{Steps: s.steps}.Faults()
	for _, f := range all[:min(most, len(all))] {
		change := func(edit func(*engine.StepSpec)) bool {
			return s.keep(each(s.steps, func(step *Step) {
				if step.Do == Fault && step.Fault.Label == f.Label {
					edit(&step.Fault)
				}
			}))
		}
		s.keep(without(s.steps, func(i int) bool { return s.steps[i].Do == Heal && s.steps[i].Fault.Label == f.Label }))
		signals := []string{"kill", "stop", "pause"}
		for _, verb := range signals {
			if slices.Contains(signals, f.Verb) || change(func(f *engine.StepSpec) { f.Verb, f.Args = verb, nil }) {
				break
			}
		}
		for _, t := range s.roles() {
			if len(f.Target.Nodes) == 0 || change(func(f *engine.StepSpec) { f.Target = t }) {
				break
			}
		}
	}
}

// roles are all nodes, and those of the last stream that is created.
func (s *shrinker) roles() []faults.Target {
	all := []faults.Target{{Role: faults.RoleAll}}
	for _, step := range slices.Backward(s.steps) {
		if step.Call().API == CreateStream {
			return append(all, faults.Target{Role: faults.RoleLeader, Stream: step.Stream},
				faults.Target{Role: faults.RoleFollower, Stream: step.Stream})
		}
	}
	return all
}

// simplifyEach aims at small messages, and at round waits.
func (s *shrinker) simplifyEach() {
	const most = 40 // a longer script is not worth these tries
	s.keep(each(s.steps, func(step *Step) { step.Padding = 0 }))
	for i := 0; i < len(s.steps) && len(s.steps) <= most; i++ {
		change := func(edit func(*Step)) bool {
			steps := slices.Clone(s.steps)
			edit(&steps[i])
			return s.keep(steps)
		}
		change(func(step *Step) { step.Async = false })
		for _, ms := range []time.Duration{100, 1000, 3000, 15_000} {
			round := faults.Duration(ms * time.Millisecond)
			if s.steps[i].Do != Wait || s.steps[i].For == round || change(func(step *Step) { step.For = round }) ||
				round > s.steps[i].For {
				break
			}
		}
	}
}
