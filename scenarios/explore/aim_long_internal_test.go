//go:build long

package explore

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/explore/raft"
	"github.com/unibus/unibus/sut/cluster/program"
)

// A real server shows that the monitor reads its traffic, and that the steps alone repeat the run.
func TestAnAimedRunIsReplayedWithoutItsAims(t *testing.T) {
	program.NeedSimulation(t)
	if testing.Short() {
		t.Skip("builds nats-server")
	}
	ctx := t.Context()
	s := must(Prepare(ctx, Target{Build: "nats-server@" + program.LatestServer}, nil))(t)
	start := Start{Seed: 1, Workloads: []string{"publish"}, FaultsFor: 25 * second}
	p := must(newPlayer(ctx, s, start, Output{}))(t)
	tc := &tactic{groupPrefix: "S-", rng: rand.New(rand.NewPCG(1, 1)), space: s.plannerSpace(start, Options{}),
		aims: []aim{
			{triggerKinds: []raft.Kind{raft.Append}, verb: "partition", faultDuration: untilEnd},
			{triggerKinds: []raft.Kind{raft.Elected}, verb: "kill", faultDuration: time.Second, delay: 20 * time.Millisecond,
				endsPrevious: true},
		}}
	res := must(p.continueFrom(ctx, p.root, 1, []engine.StepSpec{}, observer{tactic: tc}))(t)
	if len(res.Run.Steps) != 2 || len(res.Failed) > 0 || !slices.Contains(res.Claims, raftClaimID) {
		t.Fatalf("after the steps %q, of the claims %v these fail: %+v", res.Run.Lines(), res.Claims, res.Failed)
	}
	if again := must(p.repeat(ctx, res.Run, observer{}))(t); again.Hash != res.Hash {
		t.Errorf("the replay of %q is another run", res.Run.Lines())
	}
}
