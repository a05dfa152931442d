package scenarios

import (
	"cmp"
	"context"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/internal/plan/planner"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
)

// RandomFaults is the name of the scenario that draws its faults from the seed.
const RandomFaults = "random-faults"

// randomVerbs are the faults that can hit a running node without special hardware. Seeds draw from
// them by position, so old reports name other plans if the list changes.
var randomVerbs = []string{
	"kill", "stop", "pause", "restart", "kill-and-wipe", "isolate", "cut-links", "packet-loss", "latency",
	"duplicate-packets", "corrupt-packets", "reorder-packets", "limit-bandwidth", "reset-connections", "half-open",
	"dns-failure", "partition", "cut-routes", "cut-clients", "limit-cpu", "drop-inbound", "drop-outbound",
}

// randomFaults claims what most scenarios claim, after random faults.
func randomFaults() engine.Scenario {
	return engine.Scenario{
		Name: RandomFaults, Family: RandomFaults, Seconds: 100, Nightly: true,
		Doc: "random faults, determined by the seed, hit one node at a time unless quorum loss is allowed: " +
			"no acknowledged write is lost, and the cluster recovers",
		Needs:   []cluster.Capability{cluster.CapLifecycle, cluster.CapNetwork, cluster.CapStorage, cluster.CapResources},
		Command: func(set engine.Settings) string { return set.Command(RandomFaults) + set.Random.Flags() },
		Steps: func(p *engine.Plan) []engine.Step {
			steps, err := engine.Compile(drawRandomFaults(p).Steps())
			if err != nil {
				return []engine.Step{engine.Do("draw the faults", func(context.Context, *engine.Run) error { return err })}
			}
			return catalogue.UnderLoad(traffic.Standard(p), append(steps, engine.Converge("after the last fault"),
				engine.MoreOps(traffic.OpsBefore))...)
		},
		Claims: func(r *engine.Run) []reports.Claim {
			return append(traffic.StandardClaims(r, traffic.Minimum{Acked: 100, KVOps: 60},
				check.Preconditions{MinOps: 400, MinBefore: 100, MinDuring: 5, MinAfter: 20}), traffic.NoFalseReady())
		},
	}
}

// RandomPlan is the faults that a seed draws.
type RandomPlan []plannedFault

type plannedFault planner.Episode

func (plan RandomPlan) sequence() (seq planner.Sequence) {
	for _, f := range plan {
		seq = append(seq, planner.Episode(f))
	}
	return seq
}

// PlanRandomFaults returns the plan that a run would follow.
func PlanRandomFaults(kind cluster.Kind, seed uint64, random engine.RandomFaults) (plan RandomPlan) {
	for _, e := range drawRandomFaults(engine.NewPlan(randomFaults(), kind, seed, false, random)) {
		plan = append(plan, plannedFault(e))
	}
	return plan
}

func drawRandomFaults(p *engine.Plan) planner.Sequence {
	orders := faults.Target{Account: cluster.DefaultAccount, Stream: traffic.OrdersStream}
	space := planner.Space{Topology: p.Topology, Server: p.Kind, Verbs: randomVerbs, QuorumLoss: p.AllowQuorumLoss,
		Objects: []planner.Object{{Target: orders, Replicas: cluster.DefaultSize}}}
	return space.Sequence(p.Seed, cmp.Or(p.For, time.Minute)).Only(p.OnlyFaults)
}

// Lines describes the plan, one line for each fault.
func (plan RandomPlan) Lines() []string { return plan.sequence().Lines() }

// Numbers lists the numbers of the faults, for RandomFaults.OnlyFaults.
func (plan RandomPlan) Numbers() []int { return plan.sequence().Numbers() }
