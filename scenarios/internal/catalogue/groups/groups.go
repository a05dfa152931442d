// Package groups cuts the power of a node while its streams with one replica commit in groups.
//
// A round gives a new stream many publishers, a worker and readers. The power fails before the n-th change to that
// stream's files, or amid a sync. After the restart, the stream must have all that a client has seen.
package groups

import (
	"context"
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan/generate/crowd"
	"github.com/unibus/unibus/sut/cluster"
)

// Figures of a round with a power failure.
const (
	WriteFigure = "write"
	seen        = "seen"
	lost        = "lost"
	skipped     = "skipped"
	returned    = "returned"
	reported    = "reported_losses"
)

// latestCut is the last write that a sample draws.
const latestCut = 60

// Scenario cuts the power at a few writes of each kind of stream, which the seed draws.
func Scenario() engine.Scenario { return scenario(crowd.Kinds(), sample) }

// A Sweep cuts the power at every write of one kind of stream, which takes too long for the catalogue.
type Sweep struct {
	Kind  string `json:"kind"`
	Every int    `json:"every"` // or at every so many
}

// Sweeps returns one for each kind.
func Sweeps(every int) (all []Sweep) {
	for _, k := range crowd.Kinds() {
		all = append(all, Sweep{k.Name, every})
	}
	return all
}

// Scenario ends with the first round that has too few writes.
func (s Sweep) Scenario() engine.Scenario {
	only := slices.DeleteFunc(crowd.Kinds(), func(k crowd.Kind) bool { return k.Name != s.Kind })
	return scenario(only, func(ctx context.Context, r *engine.Run, k crowd.Kind) error {
		for write := s.Every; ; write += s.Every {
			if crashed, err := play(ctx, r, k, beforeWrite(write)); err != nil || !crashed {
				return err
			}
		}
	})
}

func sample(ctx context.Context, r *engine.Run, k crowd.Kind) error {
	left, latest := 3, latestCut
	if r.Plan.Full {
		left = 10
	}
	for left > 0 && latest > 0 {
		write := 1 + r.Plan.Rand.IntN(latest)
		switch crashed, err := play(ctx, r, k, beforeWrite(write)); {
		case err != nil:
			return err
		case crashed:
			left--
		default:
			latest = write - 1
		}
	}
	return undoEvictions(ctx, r, k)
}

// undoEvictions aims at what a drawn write hardly ever meets. A group is lost whole after a consumer has saved its
// evictions. Or it loses pages inside a value, and keeps the tombstone of the former one.
func undoEvictions(ctx context.Context, r *engine.Run, k crowd.Kind) error {
	if !k.EvictsOnPublish() {
		return nil
	}
	for _, keep := range []int{0, 90, 90} {
		if _, err := play(ctx, r, k.WithLargeMessages(), amidSync(keep)); err != nil {
			return err
		}
	}
	return nil
}

func scenario(kinds []crowd.Kind, rounds func(context.Context, *engine.Run, crowd.Kind) error) engine.Scenario {
	return engine.Scenario{
		Name: "power-failure-groups", Family: "power-failure", Only: cluster.Membershipd, Seconds: 90,
		Doc: "the power fails while streams with one replica sync many messages at once: none is lost that was " +
			"acknowledged, delivered or read",
		PowerFS: true, Sync: "always", Unsampled: true,
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapPowerFail, cluster.CapDiskFaults},
		Steps: func(*engine.Plan) []engine.Step {
			steps := []engine.Step{engine.StartAll(), engine.Converge("first start")}
			for _, k := range kinds {
				steps = append(steps, engine.Do("cut the power during the writes to "+k.What,
					func(ctx context.Context, r *engine.Run) error { return rounds(ctx, r, k) }))
			}
			return append(steps, engine.Converge("at the end"))
		},
		Claims: func(r *engine.Run) (claims []reports.Claim) {
			for _, k := range kinds {
				claims = append(claims, intact(k))
			}
			return append(claims, engine.Converged(r))
		},
	}
}

func intact(k crowd.Kind) reports.Claim {
	text := fmt.Sprintf("After a power failure, %s has all that clients have seen, and no job that they have "+
		"finished. Its consumer skips nothing, and its node reports no loss.", k.What)
	return engine.Claim(k.Name+"-intact", text, check.Measured{Names: []string{k.Name},
		Needs: []check.Bound{check.AtLeast(seen, crowd.Publishers)},
		Bounds: []check.Bound{check.AtMost(lost, 0), check.AtMost(skipped, 0), check.AtMost(returned, 0),
			check.AtMost(reported, 0)}})
}
