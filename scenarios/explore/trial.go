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

// clusters is the number of differently seeded clusters that a script is tried on, because a failure may depend
// on which node leads.
const clusters = 3

// An attempt is one run of a script. n selects the cluster and the seeds, so attempts with the same n take the
// same course until their steps differ.
type attempt struct {
	steps []script.Step
	n     int
}

// A trial runs scripts to see whether they reproduce the wanted finding. It forms its clusters on first use,
// and caches the outcome of each attempt.
type trial struct {
	Setup

	start    Start
	wanted   Finding
	players  [clusters]func() (*player, error)
	outcomes map[[sha256.Size]byte]outcome
}

// An outcome runs an attempt on its first call; later calls wait for and return the same result. The finding is
// nil unless the attempt reproduces the wanted failure.
type outcome func() (*Finding, error)

func newTrial(ctx context.Context, s Setup, start Start, wanted Finding) *trial {
	t := &trial{Setup: s, start: start, wanted: wanted, outcomes: map[[sha256.Size]byte]outcome{}}
	for i := range t.players {
		own := start
		own.Seed += uint64(i)
		t.players[i] = sync.OnceValues(func() (*player, error) { return newPlayer(ctx, s, own, Output{}) })
	}
	return t
}

// outcome returns the outcome of a, and whether it is new to the cache. The method is not safe for concurrent
// use, but the returned function is.
func (t *trial) outcome(ctx context.Context, a attempt) (_ outcome, fresh bool) {
	text, _ := json.Marshal(script.Script{Steps: a.steps}.Unanswered()) // the run itself reports an encoding error
	key := sha256.Sum256(fmt.Append(text, a.n))
	if fresh = t.outcomes[key] == nil; fresh {
		t.outcomes[key] = sync.OnceValues(func() (*Finding, error) { return t.run(ctx, a) })
	}
	return t.outcomes[key], fresh
}

func (t *trial) run(ctx context.Context, a attempt) (found *Finding, _ error) {
	steps := script.Script{Steps: a.steps}
	if steps.Check(t.layout(t.start)) != nil {
		return nil, nil //nolint:nilerr,nilnil // such steps cannot fail
	}
	p, err := t.players[a.n%clusters]()
	if err != nil {
		return nil, err
	}
	seeds := []Reseed{{0, uint64(a.n + 1)}, {Offset(guest.ScriptRead), uint64(a.n + 1)}}
	res, err := p.repeat(ctx, Run{Start: p.root.run.Start, Reseeds: seeds, script: &steps}, observer{})
	if same := res.sameBug(t.wanted); same != nil {
		found = new(t.Finding(res, *same))
		found.Known = t.wanted.Known // a signature may need features, which a script lacks
	}
	return found, err
}

// sameBug returns the failure of r that matches the same known bug as f, or that matches no known bug and has a
// cause like f's. It returns nil if there is none.
func (r Result) sameBug(f Finding) *Failure {
	return r.find(f.Failure, func(o Failure) bool {
		if known := r.Known(o); known != "" {
			return known == f.Known
		}
		return r.resembles(o, f)
	})
}
