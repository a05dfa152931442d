package script

import (
	"maps"
	"reflect"
	"slices"
	"strconv"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
)

// Ahead limits the runs that begin before their turn. Each needs memory, and may be in vain.
const Ahead = 3

// A Try runs steps. If they fail as wanted, it returns them as [Script.Answered] does, and otherwise nil. Then
// the next steps are likely to follow.
type Try func(steps []Step, next ...[]Step) ([]Step, error)

// Shrink makes one pass over failing steps. It removes streams, kinds of requests, single steps and options,
// and simplifies the rest. With more effort, from 1 on, it removes smaller parts of a long script. After an
// error it returns the smallest steps so far.
func Shrink(steps []Step, effort int, try Try) ([]Step, error) {
	const fewParts, detailed = 8, 40
	s := &shrinker{steps: steps, try: try, parts: fewParts * effort}
	s.removeGroups(func(_ int, step Step) string { return step.idle() })
	s.removeGroups(func(_ int, step Step) string { return step.Stream })
	s.removeGroups(func(_ int, step Step) string { return step.Fault.Label })
	s.removeGroups(func(_ int, step Step) string { return step.Call().Consumer })
	s.removeEach(func(step Step) bool { return step.Subject != "" && !step.creates() })
	s.simplifyPace()
	s.removeGroups(func(_ int, step Step) string { return labelIf(!step.creates(), step.Call().API) })
	s.simplifyFaults()
	s.lowerLimits()
	if len(s.steps) > detailed*effort {
		return s.steps, s.err
	}
	s.parts = MaxSteps
	s.removeEach(func(step Step) bool { return step.Do != Wait })
	s.simplifyPace()
	s.removeEach(func(step Step) bool { return step.Do == Wait })
	s.foldUpdates()
	s.removeOptions()
	s.simplifyEach()
	return s.steps, s.err
}

// idle says why a step has probably changed no stream, or is "".
func (s Step) idle() string {
	switch {
	case s.Witness || s.Do != Request && s.Do != Send:
		return ""
	case s.Reads():
		return "reads"
	case s.refused():
		return "is refused"
	}
	return labelIf(s.Stream == "" && s.Call().API == Publish, "is core NATS")
}

type shrinker struct {
	steps []Step
	try   Try
	parts int   // into which a list is split at most
	err   error // ends all tries
}

func labelIf(condition bool, label string) string {
	if condition {
		return label
	}
	return ""
}

// keep goes on with other steps, if they fail too.
func (s *shrinker) keep(steps []Step, next ...[]Step) bool {
	steps = tidy(steps)
	if s.err != nil || len(steps) == 0 || reflect.DeepEqual(steps, s.steps) {
		return false
	}
	steps, s.err = s.try(steps, next...)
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
	lacking := func(from, size int) []Step {
		kept := map[string]bool{"": true}
		for i, name := range distinct {
			kept[name] = i < from || i >= from+size
		}
		return tidy(with(kept))
	}
	for size := len(distinct); size > 0 && len(distinct) <= size*s.parts; size = min(size-1, (size+1)/2) {
		for from := 0; from < len(distinct) && s.err == nil; {
			var next [][]Step
			for at := from + size; at < len(distinct) && len(next) < Ahead; at += size {
				next = append(next, lacking(at, size))
			}
			if s.keep(lacking(from, size), next...) {
				distinct = slices.Delete(distinct, from, min(from+size, len(distinct)))
			} else {
				from += size
			}
		}
	}
}

// removeEach removes ranges of the steps that may go.
func (s *shrinker) removeEach(may func(Step) bool) {
	s.removeGroups(func(i int, step Step) string { return labelIf(may(step), strconv.Itoa(i)) })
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

// lowerLimits lets fewer messages fill a stream.
func (s *shrinker) lowerLimits() {
	for _, limit := range []string{"max_msgs", "max_bytes", "max_msgs_per_subject"} {
		halve := func(o object) object {
			if n, _ := strconv.Atoi(string(o[limit])); n > 1 {
				o[limit] = []byte(strconv.Itoa(n / 2))
			}
			return o
		}
		for lowered := true; lowered; {
			lowered = s.keep(each(s.steps, func(step *Step) { *step = step.withConfig(halve) }))
		}
	}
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
	s.keep(brisk(s.steps))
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
	s.keep(each(s.steps, func(step *Step) { step.Padding = 0 }))
	for i := 0; i < len(s.steps); i++ {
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
