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

// This file minimizes a failing script by delta debugging: it removes or simplifies part of the script, runs the
// result, and keeps the change if the failure remains.
//
// Each candidate costs a cluster run, so the coarse changes come first: whole streams, faults and consumers, then
// ranges of requests. Single steps and options are tried only once the script is short.

// MaxSpeculativeRuns is the maximum number of candidates to run speculatively, in parallel with the current candidate.
// Each run needs memory, and is wasted if the current candidate is accepted.
const MaxSpeculativeRuns = 3

// A TryFunc runs a candidate. If the candidate reproduces the failure, the function returns its steps annotated as by
// [Script.WithAnswers]; otherwise it returns nil. next lists the candidates that will probably follow if this one is
// rejected, which the function may start early.
type TryFunc func(steps []Step, next ...[]Step) ([]Step, error)

// Shrink makes one pass over a failing script, and returns the smallest steps that still fail. It removes streams,
// kinds of requests, single steps and options, and simplifies what remains. effort is at least 1; a higher effort tries
// to remove smaller parts of a long script. If try returns an error, Shrink returns it together with the best result so
// far.
func Shrink(steps []Step, effort int, try TryFunc) ([]Step, error) {
	const chunksPerEffort, shortScriptSteps = 8, 40
	s := &shrinker{steps: steps, try: try, maxChunks: chunksPerEffort * effort}
	s.removeGroups(Step.noEffectReason)
	s.removeGroups(func(step Step) string { return step.Stream })
	s.removeGroups(func(step Step) string { return step.Fault.Label }) // a fault together with its heal
	s.removeGroups(func(step Step) string { return step.Call().Consumer })
	// Remove ranges of requests, and then all requests of a kind, except the creations that the others need.
	s.removeEach(func(step Step) bool { return step.Subject != "" && !step.creates() })
	s.simplifyTiming()
	s.removeGroups(func(step Step) string { return stringIf(!step.creates(), step.Call().API) })
	s.simplifyFaults()
	s.lowerLimits()
	// The remaining changes take about one run for each step, which is too slow for a long script.
	if len(s.steps) > shortScriptSteps*effort {
		return s.steps, s.err
	}
	s.maxChunks = MaxSteps // no limit, so that single steps are tried
	s.removeEach(func(step Step) bool { return step.Do != Wait })
	s.simplifyTiming()
	s.removeEach(func(step Step) bool { return step.Do == Wait })
	s.foldUpdates()
	s.removeOptions()
	s.simplifyEach()
	return s.steps, s.err
}

// noEffectReason returns why the step has probably not changed any stream. It returns "" if it may have, or if it is
// a witness, which a checker cited as evidence of the failure. Steps with the same reason are removed together.
func (s Step) noEffectReason() string {
	switch {
	case s.Witness || s.Do != Request && s.Do != Send:
		return ""
	case s.IsReadOnly():
		return "reads"
	case s.refused():
		return "is refused"
	}
	return stringIf(s.Stream == "" && s.Call().API == Publish, "is core NATS")
}

// A shrinker holds the state of one [Shrink] pass. steps is the smallest failing script so far.
type shrinker struct {
	steps     []Step
	try       TryFunc
	maxChunks int   // the maximum number of chunks into which reduce splits a list
	err       error // the first error from try; no candidate runs after it
}

// stringIf returns label if condition is true, and "" otherwise.
func stringIf(condition bool, label string) string {
	if condition {
		return label
	}
	return ""
}

// attempt runs a candidate and, if it reproduces the failure, makes it the current script. It reports whether it did
// so. See [TryFunc] for next.
func (s *shrinker) attempt(steps []Step, next ...[]Step) bool {
	steps = tidy(steps) // drops waits and heals that have lost their purpose
	if s.err != nil || len(steps) == 0 || reflect.DeepEqual(steps, s.steps) {
		return false
	}
	steps, s.err = s.try(steps, next...)
	if steps != nil {
		s.steps = steps
	}
	return steps != nil
}

// reduce removes as many of the named parts of the script as it can. It tries to remove all names at once, then halves,
// quarters and so on, down to single names or until there would be more than s.maxChunks chunks. build returns the
// candidate that has only the kept names. The name "" is always kept.
func (s *shrinker) reduce(names []string, build func(kept map[string]bool) []Step) {
	seen := map[string]bool{"": true}
	var distinct []string
	for _, name := range slices.Backward(names) { // remove late steps first, since they depend on early steps
		if !seen[name] {
			distinct = append(distinct, name)
			seen[name] = true
		}
	}
	withoutChunk := func(from, size int) []Step {
		kept := map[string]bool{"": true}
		for i, name := range distinct {
			kept[name] = i < from || i >= from+size
		}
		return tidy(build(kept))
	}
	for size := len(distinct); size > 0 && len(distinct) <= size*s.maxChunks; size = nextChunkSize(size) {
		for from := 0; from < len(distinct) && s.err == nil; {
			var next [][]Step
			for at := from + size; at < len(distinct) && len(next) < MaxSpeculativeRuns; at += size {
				next = append(next, withoutChunk(at, size))
			}
			if s.attempt(withoutChunk(from, size), next...) {
				distinct = slices.Delete(distinct, from, min(from+size, len(distinct)))
			} else {
				from += size
			}
		}
	}
}

// nextChunkSize halves size, rounding up, except that 1 becomes 0. For example: 10, 5, 3, 2, 1, 0.
func nextChunkSize(size int) int { return min(size-1, (size+1)/2) }

// removeEach tries to remove ranges of the steps for which removable is true.
func (s *shrinker) removeEach(removable func(Step) bool) {
	groups := make([]string, len(s.steps))
	for i, step := range s.steps {
		groups[i] = stringIf(removable(step), strconv.Itoa(i))
	}
	s.removeByGroup(groups)
}

// removeGroups tries to remove groups of steps. groupOf returns a step's group, or "" if the step must stay.
func (s *shrinker) removeGroups(groupOf func(Step) string) {
	groups := make([]string, len(s.steps))
	for i, step := range s.steps {
		groups[i] = groupOf(step)
	}
	s.removeByGroup(groups)
}

// removeByGroup tries to remove groups of steps. groups[i] is the group of s.steps[i], or "" if that step must stay.
func (s *shrinker) removeByGroup(groups []string) {
	all := s.steps // s.steps changes with each accepted candidate, but groups refers to these indexes
	s.reduce(groups, func(kept map[string]bool) []Step {
		// removeSteps also renumbers the stream sequences to which the remaining steps refer.
		return removeSteps(all, func(i int) bool { return !kept[groups[i]] })
	})
}

// essentialOptions are never removed. They identify a stream or consumer, or their default differs between clients and
// the server.
var essentialOptions = []string{"name", "durable_name", "description", "subjects", "storage", "ack_policy",
	"deliver_policy"}

// removeOptions tries to remove each configuration option and header, from all steps at once.
func (s *shrinker) removeOptions() {
	all := s.steps
	names := []string{}
	for _, step := range all {
		names = slices.AppendSeq(names, maps.Keys(step.config().without(essentialOptions...)))
		names = slices.AppendSeq(names, maps.Keys(step.Header))
	}
	slices.Sort(names)
	s.reduce(names, func(kept map[string]bool) []Step {
		removed := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return kept[name] })
		return mapSteps(all, func(step *Step) {
			*step = step.withConfig(func(o jsonObject) jsonObject { return o.without(removed...) })
			step.Header = mapHeader(step.Header, func(key, value string) string { return stringIf(kept[key], value) })
		})
	})
}

// lowerLimits halves stream limits for as long as the failure remains, so that fewer publishes reach the limit.
func (s *shrinker) lowerLimits() {
	for _, limit := range []string{"max_msgs", "max_bytes", "max_msgs_per_subject"} {
		halve := func(o jsonObject) jsonObject {
			if n, _ := strconv.Atoi(string(o[limit])); n > 1 {
				o[limit] = []byte(strconv.Itoa(n / 2))
			}
			return o
		}
		for lowered := true; lowered; {
			lowered = s.attempt(mapSteps(s.steps, func(step *Step) { *step = step.withConfig(halve) }))
		}
	}
}

// foldUpdates tries to remove each stream update by creating the stream with the updated configuration.
func (s *shrinker) foldUpdates() {
	for i := 0; i < len(s.steps); i++ {
		if update := s.steps[i]; update.Call().API == UpdateStream {
			s.attempt(mapSteps(slices.Delete(slices.Clone(s.steps), i, i+1), func(step *Step) {
				if step.Call().API == CreateStream && step.Stream == update.Stream {
					step.Data = update.Data
				}
			}))
		}
	}
}

// simplifyTiming tries to make the script a sequence of synchronous requests from one client, with few and short waits.
func (s *shrinker) simplifyTiming() {
	s.attempt(mapSteps(s.steps, func(step *Step) { step.Node = "" })) // no particular node
	s.attempt(mapSteps(s.steps, func(step *Step) { step.Async = false }))
	// Remove all waits or, if the failure needs some, only those below a limit.
	for _, limit := range []faults.Duration{maxWait, faults.Duration(time.Second), faults.Duration(time.Second / 10)} {
		isShortWait := func(i int) bool { return s.steps[i].Do == Wait && s.steps[i].For < limit }
		if s.attempt(removeSteps(s.steps, isShortWait)) {
			break
		}
	}
	s.attempt(capWaits(s.steps)) // shortens the long waits that remain
}

// simplifyFaults tries to heal each fault immediately, to replace it with a signal that any test can send, and to
// target a role instead of named nodes, so that the script does not depend on which node is the leader.
func (s *shrinker) simplifyFaults() {
	const maxFaults = 6 // if there are more faults, leave it to the next pass to remove some
	all := Script{Steps: s.steps}.Faults()
	for _, fault := range all[:min(maxFaults, len(all))] {
		s.healAtOnce(fault)
		s.replaceWithSignal(fault)
		s.targetByRole(fault)
	}
}

// healAtOnce tries to remove a fault's Heal step. A fault without a Heal step ends immediately.
func (s *shrinker) healAtOnce(fault engine.StepSpec) {
	isItsHeal := func(i int) bool { return s.steps[i].Do == Heal && s.steps[i].Fault.Label == fault.Label }
	s.attempt(removeSteps(s.steps, isItsHeal))
}

func (s *shrinker) replaceWithSignal(fault engine.StepSpec) {
	signals := []string{"kill", "stop", "pause"}
	if slices.Contains(signals, fault.Verb) {
		return
	}
	for _, verb := range signals {
		if s.attemptFaultChange(fault.Label, func(f *engine.StepSpec) { f.Verb, f.Args = verb, nil }) {
			return
		}
	}
}

func (s *shrinker) targetByRole(fault engine.StepSpec) {
	if len(fault.Target.Nodes) == 0 {
		return
	}
	for _, role := range s.roles() {
		if s.attemptFaultChange(fault.Label, func(f *engine.StepSpec) { f.Target = role }) {
			return
		}
	}
}

// attemptFaultChange attempts the current script with change applied to the fault that has the given label.
func (s *shrinker) attemptFaultChange(label string, change func(*engine.StepSpec)) bool {
	return s.attempt(mapSteps(s.steps, func(step *Step) {
		if step.Do == Fault && step.Fault.Label == label {
			change(&step.Fault)
		}
	}))
}

// roles returns the targets to try for a fault: all nodes, and the leader and a follower of the stream that is created
// last.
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

// simplifyEach tries to remove padding, to make individual steps synchronous, and to round waits.
func (s *shrinker) simplifyEach() {
	s.attempt(mapSteps(s.steps, func(step *Step) { step.Padding = 0 }))
	for i := 0; i < len(s.steps); i++ {
		change := func(edit func(*Step)) bool {
			steps := slices.Clone(s.steps)
			edit(&steps[i])
			return s.attempt(steps)
		}
		change(func(step *Step) { step.Async = false })
		// Try round durations from the shortest, up to the first that is longer than the wait.
		for _, ms := range []time.Duration{100, 1000, 3000, 15_000} {
			round := faults.Duration(ms * time.Millisecond)
			if s.steps[i].Do != Wait || s.steps[i].For == round {
				break
			}
			accepted := change(func(step *Step) { step.For = round })
			if accepted || round > s.steps[i].For {
				break
			}
		}
	}
}
