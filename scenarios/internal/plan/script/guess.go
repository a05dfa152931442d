package script

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
)

// This file proposes drastic simplifications of a failing script, which is a fixed list of requests and faults. The
// explorer tries them before [Shrink], which simplifies in small steps. Every candidate costs a cluster run, so a
// guess that still fails saves many runs.

// SimplifyRounds is the number of rounds of [Script.Simplifications]: one with the original waits, and five with short
// waits that keep from five fifths down to one fifth of the steps.
const SimplifyRounds = 6

// Simplifications returns candidate scripts that may fail in the same way as s, simplest first; the last candidate is s
// itself. stream is the stream in which the failure showed, or "" if that is unknown.
//
// Most failures need only that stream, and many need no fault other than a restart. Later requests or a snapshot may
// hide the damage, so later rounds put the restart at earlier points. round, which is less than [SimplifyRounds],
// controls three things:
//
//   - Truncation: from round 2 on, the first two candidates lose another fifth of their steps from the end.
//   - Wait capping: from round 1 on, the waits of the first two candidates are shortened by capWaits.
//   - The victim's role: the third candidate restarts all nodes, a follower or the leader, in rotation.
func (s Script) Simplifications(stream string, round int) [][]Step {
	relevant := s.onlyStream(stream)
	effective := withoutIneffectiveRequests(relevant)
	faultFree := tidy(removeSteps(effective,
		func(i int) bool { return effective[i].Do == Fault || effective[i].Do == Converge }))
	if round > 0 {
		// Round 1 keeps all steps, and each later round drops another fifth from the end.
		const fifths = SimplifyRounds - 1
		keptFifths := SimplifyRounds - round
		faultFree = capWaits(faultFree[:len(faultFree)*keptFifths/fifths])
	}

	allNodes := faults.Target{Role: faults.RoleAll}
	follower := faults.Target{Role: faults.RoleFollower, Stream: stream}
	leader := faults.Target{Role: faults.RoleLeader, Stream: stream}
	roles := []faults.Target{allNodes, follower, leader}
	roleOfRound := roles[round%len(roles)] // successive rounds try each role
	// A fault without a Heal step is healed at once, so this kill is a restart. Its label is arbitrary, because
	// faultFree has no other fault.
	thenKill := func(t faults.Target) []Step {
		return append(slices.Clip(faultFree), Step{Do: Fault, Fault: engine.StepSpec{Verb: "kill", Label: "f1", Target: t}})
	}
	return [][]Step{
		thenKill(allNodes),                       // for a failure that needs only the requests and a final restart
		thenKill(follower),                       // the same, if the other replicas must keep running
		withRestartsOnly(effective, roleOfRound), // for a failure that needs restarts between the requests
		relevant,                                 // for a failure that needs the original faults, but no unrelated stream
		s.Steps,                                  // the fallback, with nothing removed
	}
}

// withoutIneffectiveRequests drops the requests that had no effect in the original run. Without the original faults,
// they would take effect.
func withoutIneffectiveRequests(steps []Step) []Step {
	return tidy(removeSteps(steps, func(i int) bool {
		step := steps[i]
		recordedAnswer := step.Got
		unanswered := recordedAnswer == NoAnswer && !step.creates() // later steps may depend on a creation
		refusedWrite := step.refused() && !step.IsReadOnly()
		return unanswered || refusedWrite
	}))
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
			// A graceful stop and a power failure leave other data on disk than a kill does, so they keep their verb.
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
