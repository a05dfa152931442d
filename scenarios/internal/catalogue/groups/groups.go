// Package groups tests group commit, in which a stream with one replica covers many writes with a single sync,
// against power failures.
//
// Each round creates a new stream with many publishers, a worker and readers (see package crowd). The node loses
// power either before the n-th write to that stream's files or during a sync. After the restart, the stream must
// still have every message that a client has seen.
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

// Names of the figures that are recorded for each round in which the power failed.
const (
	WriteFigure = "write"           // the write before which the power failed; 0 if it failed during a sync
	seen        = "seen"            // messages that clients had seen
	lost        = "lost"            // seen messages that are missing
	skipped     = "skipped"         // stored messages that a consumer did not deliver
	returned    = "returned"        // work queue messages that are back after a confirmed ack
	reported    = "reported_losses" // losses that the node itself reports
)

// maxSampledWrite is the highest write number that [sampleRounds] picks.
const maxSampledWrite = 60

// Scenario returns the scenario "power-failure-groups", which cuts the power at a few randomly picked writes for
// each kind of stream.
func Scenario() engine.Scenario { return scenario(crowd.Kinds(), sampleRounds) }

// A Sweep cuts the power at every write of one kind of stream. Sweeps take too long to be part of the catalogue.
type Sweep struct {
	Kind  string `json:"kind"`
	Every int    `json:"every"` // distance between the writes that are tried; 1 tries all
}

// Sweeps returns a Sweep for each kind of stream.
func Sweeps(every int) (sweeps []Sweep) {
	for _, k := range crowd.Kinds() {
		sweeps = append(sweeps, Sweep{Kind: k.Name, Every: every})
	}
	return sweeps
}

// Scenario returns the sweep as a scenario. It ends with the first round whose clients finish before the chosen
// write is reached.
func (s Sweep) Scenario() engine.Scenario {
	only := slices.DeleteFunc(crowd.Kinds(), func(k crowd.Kind) bool { return k.Name != s.Kind })
	return scenario(only, func(ctx context.Context, r *engine.Run, k crowd.Kind) error {
		for write := s.Every; ; write += s.Every {
			if crashed, err := runRound(ctx, r, k, beforeWrite(write)); err != nil || !crashed {
				return err
			}
		}
	})
}

// sampleRounds runs rounds that cut the power at random writes. A round that ends before its write is reached does
// not count, and lowers the range for the following picks.
func sampleRounds(ctx context.Context, r *engine.Run, k crowd.Kind) error {
	maxWrite := maxSampledWrite
	remaining := 3 // rounds in which the power must fail
	if r.Plan.Full {
		remaining = 10
	}
	for remaining > 0 && maxWrite > 0 {
		write := 1 + r.Plan.Rand.IntN(maxWrite)
		switch crashed, err := runRound(ctx, r, k, beforeWrite(write)); {
		case err != nil:
			return err
		case crashed:
			remaining--
		default:
			maxWrite = write - 1
		}
	}
	return evictionRounds(ctx, r, k)
}

// evictionRounds runs rounds for two cases that a random write hardly ever hits, on streams in which a publish
// evicts the subject's previous message. In the first, a whole group of writes is lost after a consumer has saved
// the group's evictions. In the second, pages inside a new value are lost, while the tombstone of the old value
// survives.
func evictionRounds(ctx context.Context, r *engine.Run, k crowd.Kind) error {
	if !k.EvictsOnPublish() { // a publish evicts nothing in this kind of stream
		return nil
	}
	for _, keepPercent := range []int{0, 90, 90} { // share of the unsynced pages that survive
		if _, err := runRound(ctx, r, k.WithLargeMessages(), duringSync(keepPercent)); err != nil {
			return err
		}
	}
	return nil
}

// scenario returns a scenario that calls rounds for each kind of stream, and claims that each kind stayed intact.
func scenario(kinds []crowd.Kind, rounds func(context.Context, *engine.Run, crowd.Kind) error) engine.Scenario {
	return engine.Scenario{
		Name: "power-failure-groups", Family: "power-failure", Only: cluster.Membershipd, Seconds: 90,
		Doc: "the power fails while R1 streams sync many messages at once (group commit): " +
			"no message that was acknowledged, delivered or read is lost",
		// PowerFS puts the data on a file system that can lose unsynced writes. Unsampled turns off the health
		// polls, which no claim here needs.
		Observe: engine.Observe{Unsampled: true},
		Cluster: engine.Cluster{PowerFS: true, Sync: "always"},
		Needs:   []cluster.Capability{cluster.CapLifecycle, cluster.CapPowerFail, cluster.CapDiskFaults},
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
				claims = append(claims, intactClaim(k))
			}
			return append(claims, engine.Converged(r))
		},
	}
}

func intactClaim(k crowd.Kind) reports.Claim {
	text := fmt.Sprintf("After a power failure, %s still has every message that clients saw, and no finished job "+
		"reappears. Its consumer skips no message, and its node reports no data loss.", k.What)
	return engine.Claim(k.Name+"-intact", text, check.Measured{Names: []string{k.Name},
		// If the clients saw too few messages, a pass would mean nothing, so the claim is inconclusive.
		Needs: []check.Bound{check.AtLeast(seen, crowd.Publishers)},
		Bounds: []check.Bound{check.AtMost(lost, 0), check.AtMost(skipped, 0), check.AtMost(returned, 0),
			check.AtMost(reported, 0)}})
}
