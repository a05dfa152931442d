package script

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
)

// This file proposes drastic simplifications of a failing script, to be tried before [Shrink]. Every candidate costs a
// cluster run, so a guess that still fails saves many smaller steps.

// Rounds is the number of rounds of [Script.Guesses].
const Rounds = 6

// Guesses returns candidate scripts that may fail in the same way as s, simplest first; the last candidate is s itself.
// stream is the stream in which the failure showed, or "" if that is unknown.
//
// Most failures need only that stream, and many need no fault other than a restart. Later requests or a snapshot may
// hide the damage, so higher values of round, which is less than [Rounds], put the restart at earlier points.
func (s Script) Guesses(stream string, round int) [][]Step {
	relevant := s.onlyStream(stream)
	// Drop the requests that had no effect in the original run. Without the faults they would take effect.
	effective := tidy(removeSteps(relevant, func(i int) bool {
		return relevant[i].Got == NoAnswer && !relevant[i].creates() || relevant[i].refused() && !relevant[i].Reads()
	}))
	faultFree := tidy(removeSteps(effective,
		func(i int) bool { return effective[i].Do == Fault || effective[i].Do == Converge }))
	if round > 0 {
		faultFree = capWaits(faultFree[:len(faultFree)*(Rounds-round)/(Rounds-1)])
	}
	victims := []faults.Target{{Role: faults.RoleAll}, {Role: faults.RoleFollower, Stream: stream},
		{Role: faults.RoleLeader, Stream: stream}}
	thenKill := func(t faults.Target) []Step {
		return append(slices.Clip(faultFree), Step{Do: Fault, Fault: engine.StepSpec{Verb: "kill", Label: "f1", Target: t}})
	}
	return [][]Step{thenKill(victims[0]), thenKill(victims[1]),
		withRestartsOnly(effective, victims[round%len(victims)]), relevant, s.Steps}
}

// onlyStream returns the steps that concern stream, a stream that it mirrors or sources, or no stream at all. If stream
// is "", it keeps all steps.
func (s Script) onlyStream(stream string) []Step {
	needed := map[string]bool{"": true, stream: true}
	for _, step := range slices.Backward(s.Steps) { // backwards, because an origin may itself have origins
		var config struct { // nats.StreamConfig cannot decode a time such as "{now+2s}"
			Mirror  struct{ Name string }
			Sources []struct{ Name string }
		}
		if needed[step.Stream] && step.config() != nil && json.Unmarshal([]byte(step.Data), &config) == nil {
			for _, origin := range append(config.Sources, config.Mirror) {
				needed[origin.Name] = true
			}
		}
	}
	return tidy(removeSteps(s.Steps, func(i int) bool { return stream != "" && !needed[s.Steps[i].Stream] }))
}

// withRestartsOnly replaces each fault that ends a process with an immediate restart of victims, and drops all other
// faults. If victims is a role, the result does not depend on which node happens to be the leader.
func withRestartsOnly(steps []Step, victims faults.Target) (kept []Step) {
	for _, step := range steps {
		switch f := &step.Fault; {
		case step.Do == Fault && endsProcess(*f):
			if f.Verb != "stop" && f.Verb != "power-failure" {
				f.Verb, f.Args = "kill", nil
			}
			f.Target, step.Async = victims, false
			kept = append(kept, step)
		case step.Do != Fault && step.Do != Heal:
			kept = append(kept, step)
		}
	}
	return tidy(kept)
}

func endsProcess(f engine.StepSpec) bool {
	d, _ := faults.Lookup(f.Verb)
	return d.Has(faults.EndsProcess)
}

// capWaits shortens each wait to at most three seconds.
func capWaits(steps []Step) []Step {
	return mapSteps(steps, func(step *Step) { step.For = min(step.For, faults.Duration(3*time.Second)) })
}
