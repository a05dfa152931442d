package explore

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"sync"

	"github.com/unibus/unibus/scenarios/internal/explore/guest"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
)

// The shrinker (shrinkscript.go) reduces a failure that the explorer found in simulation (a finding) to a short
// script: a fixed list of requests and faults. This file runs its candidate scripts, to see whether they still
// fail. Each attempt branches from a player's snapshot of a formed cluster, so that the cluster is started only
// once.

// clustersPerScript is the number of differently seeded clusters that a script is tried on, because a failure may
// depend on which node leads.
const clustersPerScript = 3

// An attempt is one run of a script. n selects the cluster and the seeds, so attempts with the same n take the
// same course until their steps differ.
type attempt struct {
	steps []script.Step
	n     int
}

// A scriptRunner runs scripts to see whether they reproduce the wanted finding. It forms its clusters on first use,
// and caches the outcome of each attempt.
type scriptRunner struct {
	Setup

	start    Start
	wanted   Finding
	players  [clustersPerScript]func() (*player, error)
	outcomes map[[sha256.Size]byte]lazyOutcome
}

// A lazyOutcome runs an attempt on its first call; later calls wait for and return the same result. The finding is
// nil unless the attempt reproduces the wanted failure.
type lazyOutcome func() (*Finding, error)

func newScriptRunner(ctx context.Context, s Setup, start Start, wanted Finding) *scriptRunner {
	t := &scriptRunner{Setup: s, start: start, wanted: wanted, outcomes: map[[sha256.Size]byte]lazyOutcome{}}
	for i := range t.players {
		seeded := start
		seeded.Seed += uint64(i)
		t.players[i] = sync.OnceValues(func() (*player, error) { return newPlayer(ctx, s, seeded, Output{}) })
	}
	return t
}

// outcome returns the outcome of a, and whether it is new to the cache. The method is not safe for concurrent
// use, but the returned function is.
func (t *scriptRunner) outcome(ctx context.Context, a attempt) (_ lazyOutcome, fresh bool) {
	// Unanswered strips the replies of earlier runs, so that equal steps have equal cache keys.
	text, _ := json.Marshal(script.Script{Steps: a.steps}.Unanswered()) // the run itself reports an encoding error
	key := sha256.Sum256(fmt.Append(text, a.n))
	if fresh = t.outcomes[key] == nil; fresh {
		t.outcomes[key] = sync.OnceValues(func() (*Finding, error) { return t.run(ctx, a) })
	}
	return t.outcomes[key], fresh
}

func (t *scriptRunner) run(ctx context.Context, a attempt) (found *Finding, _ error) {
	steps := script.Script{Steps: a.steps}
	if steps.Check(t.layout(t.start)) != nil { // an invalid script reproduces nothing
		return nil, nil //nolint:nilerr,nilnil // such steps cannot fail
	}
	p, err := t.players[a.n%clustersPerScript]()
	if err != nil {
		return nil, err
	}
	// A Reseed gives the simulation a new random seed at a given time. Reseed again once the simulated harness has
	// read the script, so that the script's size does not affect the run.
	seed := uint64(a.n + 1)
	seeds := []Reseed{{At: 0, Seed: seed}, {At: Offset(guest.ScriptStartDelay), Seed: seed}}
	res, err := p.repeat(ctx, Run{Start: p.root.run.Start, Reseeds: seeds, script: &steps}, observer{})
	if same := res.findSameBug(t.wanted); same != nil {
		found = new(t.Finding(res, *same))
		// Keep the name of the known bug. Its signature may depend on the generator's features, which a script lacks.
		found.Known = t.wanted.Known
	}
	return found, err
}

// findSameBug returns the failure of r that matches the same known bug as f, or that matches no known bug and has a
// cause like f's. It returns nil if there is none.
func (r Result) findSameBug(f Finding) *Failure {
	return r.find(f.Failure, func(o Failure) bool {
		if known := r.Known(o); known != "" {
			return known == f.Known
		}
		return r.resembles(o, f)
	})
}
