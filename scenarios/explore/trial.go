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

// clusters is on how many a script is tried, because it may matter which node leads.
const clusters = 3

// An attempt is the n-th run of some steps. Attempts with the same n go alike until their steps differ.
type attempt struct {
	steps []script.Step
	n     int
}

// A trial runs scripts on a few clusters that have one start, and each attempt only once.
type trial struct {
	Setup

	start    Start
	wanted   Finding
	players  [clusters]func() (*player, error)
	outcomes map[[sha256.Size]byte]outcome
}

// An outcome runs an attempt, or waits for it. It returns nil unless that fails as wanted.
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

// outcome must not be called concurrently, but its results may.
func (t *trial) outcome(ctx context.Context, a attempt) (_ outcome, fresh bool) {
	text, _ := json.Marshal(script.Script{Steps: a.steps}.Unanswered()) // or the run reports it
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

// sameBug returns the failure with the known bug of a finding, or with its cause and no known bug.
func (r Result) sameBug(f Finding) *Failure {
	return r.find(f.Failure, func(o Failure) bool {
		if known := r.Known(o); known != "" {
			return known == f.Known
		}
		return r.resembles(o, f)
	})
}
