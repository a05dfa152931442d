package script

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
)

// Rounds is how many different [Script.Guesses] there are.
const Rounds = 6

// Guesses returns steps that may fail as the whole script does, the simplest first. Most failures need only their
// own stream, if that is known, and many need no fault but a restart. Later requests or a snapshot may hide the
// damage, so each of the [Rounds] has that restart at another point.
func (s Script) Guesses(stream string, round int) [][]Step {
	own := s.about(stream)
	// Without the faults, requests would take effect that had none.
	served := tidy(without(own, func(i int) bool {
		return own[i].Got == NoAnswer && !own[i].creates() || own[i].refused() && !own[i].Reads()
	}))
	calm := tidy(without(served, func(i int) bool { return served[i].Do == Fault || served[i].Do == Converge }))
	if round > 0 {
		calm = brisk(calm[:len(calm)*(Rounds-round)/(Rounds-1)])
	}
	victims := []faults.Target{{Role: faults.RoleAll}, {Role: faults.RoleFollower, Stream: stream},
		{Role: faults.RoleLeader, Stream: stream}}
	killing := func(t faults.Target) []Step {
		return append(slices.Clip(calm), Step{Do: Fault, Fault: engine.StepSpec{Verb: "kill", Label: "f1", Target: t}})
	}
	return [][]Step{killing(victims[0]), killing(victims[1]), restarting(served, victims[round%len(victims)]), own,
		s.Steps}
}

// about leaves out the streams that one does not copy from. With "" all stay.
func (s Script) about(stream string) []Step {
	needed := map[string]bool{"": true, stream: true}
	for _, step := range slices.Backward(s.Steps) { // an origin may have origins
		var copies struct { // nats.StreamConfig refuses "{now+2s}"
			Mirror  struct{ Name string }
			Sources []struct{ Name string }
		}
		if needed[step.Stream] && step.config() != nil && json.Unmarshal([]byte(step.Data), &copies) == nil {
			for _, origin := range append(copies.Sources, copies.Mirror) {
				needed[origin.Name] = true
			}
		}
	}
	return tidy(without(s.Steps, func(i int) bool { return stream != "" && !needed[s.Steps[i].Stream] }))
}

// restarting replaces each fault that ends processes by a restart of some role, and leaves out the others.
// It then does not matter which node leads.
func restarting(steps []Step, victims faults.Target) (left []Step) {
	for _, step := range steps {
		switch f := &step.Fault; {
		case step.Do == Fault && endsProcess(*f):
			if f.Verb != "stop" && f.Verb != "power-failure" {
				f.Verb, f.Args = "kill", nil
			}
			f.Target, step.Async = victims, false
			left = append(left, step)
		case step.Do != Fault && step.Do != Heal:
			left = append(left, step)
		}
	}
	return tidy(left)
}

func endsProcess(f engine.StepSpec) bool {
	d, _ := faults.Lookup(f.Verb)
	return d.Has(faults.EndsProcess)
}

// brisk shortens long waits.
func brisk(steps []Step) []Step {
	return each(steps, func(step *Step) { step.For = min(step.For, faults.Duration(3*time.Second)) })
}
