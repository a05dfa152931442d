// Package elections has the scenario that counts needless elections.
package elections

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/failover"
	"github.com/unibus/unibus/scenarios/internal/catalogue/waitfor"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
)

const (
	troubleFor = 20 * time.Second                            // two election timeouts of nats-server
	flapDown   = 1500*time.Millisecond + failover.ExtraDelay // longer than membershipd needs to lose a peer
	flapUp     = time.Second
	flapRounds = 8
	busyCPU    = 0.1 // processors

	// Of each packet between two nodes.
	farDelayMS  = 75
	farJitterMS = 20
	farLoss     = 10 // in a thousand

	backlogStream   = "BACKLOG"
	backlogMessages = 2000
	backlogBytes    = 32 << 10

	minGroups = 6 // the meta group, three streams, a bucket and a consumer
)

// cutEnds names the nodes of the cut link. The evidence of releases without handovers lacks them, and allows none.
const cutEnds = "cut-ends"

// phase is trouble in which every leader still reaches a quorum.
type phase struct {
	name, while    string
	prepare, steps []engine.Step // only elections during steps count
	handsOver      bool          // the leaders at a broken link move away from it
}

func phases(seed uint64, backlog *workload.Fill) []phase {
	link := faults.LeaderAndFollower(traffic.OrdersReplicas)
	far := agent.Impairment{DelayMS: farDelayMS, JitterMS: farJitterMS, Loss: farLoss, Seed: seed}
	held := func(name, while string, fault faults.Constructor, on faults.Selector) phase {
		return phase{name, while, nil,
			[]engine.Step{engine.Inject(name, fault, on), engine.Hold(while, troubleFor), engine.Heal(name)}, false}
	}
	flap := engine.Single("cut", faults.CutLinks(), engine.Chosen("link"), flapDown, flapUp)
	cut := held("cut-link", "one link is cut", faults.CutLinks(), engine.Chosen(cutEnds))
	cut.prepare, cut.handsOver = []engine.Step{engine.Choose(cutEnds, link)}, true
	return []phase{
		cut,
		{"flapping-link", "one link flaps", []engine.Step{engine.Choose("link", link)},
			engine.Repeat(flapRounds, flap).Steps("flap"), true},
		held("busy-machine", "a node has a tenth of a processor", faults.LimitCPU(busyCPU),
			faults.Leader(traffic.OrdersReplicas)),
		held("far-apart", "round trips take 150 ms, with jitter and 1 % loss",
			faults.Impair("far-apart", far, faults.Outbound), faults.All()),
		{"catch-up", "a node catches up on 64 MB", []engine.Step{
			engine.Inject("behind", faults.Stop(), faults.Follower(traffic.OrdersReplicas)),
			engine.Do("publish a backlog", func(ctx context.Context, _ *engine.Run) error { return backlog.Publish(ctx) }),
		}, []engine.Step{engine.Heal("behind")}, false},
	}
}

// Scenario counts the elections of all Raft groups during trouble that needs none.
func Scenario() engine.Scenario {
	return engine.Scenario{
		Name: "needless-elections", Family: "needless-elections", Nightly: true, Seconds: 150,
		Doc: "a link is cut, a link flaps, a node is busy, the nodes are 150 ms apart, and a node catches up: no leader " +
			"is deposed, except for one handover at a broken link",
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapPartition, cluster.CapNetwork, cluster.CapResources},
		Steps: func(p *engine.Plan) (steps []engine.Step) {
			backlog := &workload.Fill{Messages: backlogMessages, Streams: workload.Streams{Target: backlogStream,
				Subjects: []string{"backlog.>"}, PayloadBytes: backlogBytes}}
			for _, ph := range phases(p.Seed, backlog) {
				steps = append(steps, ph.counted()...)
			}
			return traffic.UnderLoad(append(traffic.Writers(p), &workload.WorkQueue{Target: traffic.JobsStream, Rate: 2},
				backlog), append(steps, waitfor.Traffic())...)
		},
		Claims: claims,
	}
}

// counted includes the recovery: a follower that returns with a higher term deposes its leader.
func (p phase) counted() []engine.Step {
	var before terms
	return slices.Concat(p.prepare, []engine.Step{
		engine.Do("read the terms before "+p.name, func(ctx context.Context, r *engine.Run) (err error) {
			before, err = leaderTerms(ctx, r)
			return err
		}),
	}, p.steps, []engine.Step{
		engine.Converge("after " + p.name), engine.MoreOps(traffic.OpsBefore),
		engine.Do("count the elections of "+p.name, func(ctx context.Context, r *engine.Run) error {
			after, err := leaderTerms(ctx, r)
			if err == nil {
				groups, deposed, added, most := after.since(before)
				r.Measure(p.name, "", map[string]any{"groups": groups, "deposed": deposed, "terms": added, "most": most})
			}
			return err
		}),
	})
}

func claims(r *engine.Run) (cs []reports.Claim) {
	for _, p := range phases(r.Plan.Seed, nil) {
		text := "No Raft group loses its leader while %s."
		bounds := []check.Bound{check.AtMost("deposed", 0), check.AtMost("terms", 0)}
		if p.handsOver && len(r.Chosen[cutEnds]) > 0 {
			text, bounds = "No Raft group has more than one election while %s.", []check.Bound{check.AtMost("most", 1)}
		}
		c := engine.Claim("no-election-"+p.name, fmt.Sprintf(text, p.while),
			check.Measured{Names: []string{p.name}, Needs: []check.Bound{check.AtLeast("groups", minGroups)}, Bounds: bounds})
		c.Information = !r.FastFailover() // nats-server has no pre-vote, and does not promise it
		cs = append(cs, c)
	}
	cs = append(cs, traffic.Queued(traffic.JobsStream), engine.Claim("backlog-intact",
		"The backlog has every acknowledged message.",
		check.StreamAccounting{Target: backlogStream, MinAcked: backlogMessages}))
	return append(cs, traffic.WriterClaims(r, 300, 100,
		check.Preconditions{MinOps: 500, MinBefore: 100, MinDuring: 100, MinAfter: 20})...)
}
