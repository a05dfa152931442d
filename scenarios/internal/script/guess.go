package script

import (
	"encoding/json"
	"slices"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
)

// Guesses returns steps that may fail as the whole script does, the simplest first. Most failures need only their
// own stream, if that is known, and many need no fault but a restart.
func (s Script) Guesses(stream string) [][]Step {
	own := s.about(stream)
	// Without the faults, requests would take effect that had none.
	served := tidy(without(own, func(i int) bool {
		return own[i].Got == NoAnswer && !own[i].creates() || own[i].refused() && !own[i].reads()
	}))
	calm := tidy(without(served, func(i int) bool { return served[i].Do == Fault || served[i].Do == Converge }))
	all, follower := faults.Target{Role: faults.RoleAll}, faults.Target{Role: faults.RoleFollower, Stream: stream}
	return [][]Step{append(slices.Clip(calm), kill(all, "f1")), append(slices.Clip(calm), kill(follower, "f1")),
		restartingAll(served), own, s.Steps}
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

// restartingAll replaces each fault that ends processes by a restart of all nodes, and leaves out the others.
// It then does not matter which node leads.
func restartingAll(steps []Step) (left []Step) {
	for _, step := range steps {
		switch d, _ := faults.Lookup(step.Fault.Verb); {
		case step.Do == Fault && d.Has(faults.EndsProcess):
			restart := kill(faults.Target{Role: faults.RoleAll}, step.Fault.Label)
			if step.Fault.Verb == "stop" {
				restart.Fault.Verb = "stop"
			}
			left = append(left, restart)
		case step.Do != Fault && step.Do != Heal:
			left = append(left, step)
		}
	}
	return tidy(left)
}

func kill(t faults.Target, label string) Step {
	return Step{Do: Fault, Fault: engine.StepSpec{Verb: "kill", Label: label, Target: t}}
}
