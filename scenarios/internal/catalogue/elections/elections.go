// Package elections contains the scenario "needless-elections". It injects faults under which every leader can
// still reach a quorum, so no election should be necessary. It detects elections by comparing each Raft group's
// term before and after each fault.
//
// There is one exception. When a link breaks, a leader at that link may hand over its leadership, which takes one
// election.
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
	faultDuration = 20 * time.Second                            // two of nats-server's election timeouts
	flapDown      = 1500*time.Millisecond + failover.ExtraDelay // longer than membershipd takes to consider a peer lost
	flapUp        = time.Second
	flapRounds    = 8
	busyCPU       = 0.1 // CPUs

	// Impairment of each packet between two nodes.
	farDelayMS  = 75
	farJitterMS = 20
	farLoss     = 10 // packets per thousand

	backlogStream   = "BACKLOG"
	backlogMessages = 2000
	backlogBytes    = 32 << 10

	minGroups = 6 // the meta group, three streams, a bucket and a consumer
)

// cutEndsLabel is the label under which the two nodes of the cut link are recorded. Releases without leader
// handovers did not use the label, so a recorded run that lacks it is allowed no election at all.
const cutEndsLabel = "cut-ends"

// phase is one fault under which every leader can still reach a quorum.
type phase struct {
	name, condition string        // condition completes the claim's text after "while"
	prepare, steps  []engine.Step // elections during prepare are not counted
	handsOver       bool          // leaders at a broken link hand over their leadership, which takes one election
}

// phases returns the faults in the order in which they are injected. seed drives the random packet impairment, and
// backlog publishes the messages that a stopped node must catch up on.
func phases(seed uint64, backlog *workload.Fill) []phase {
	link := faults.LeaderAndFollower(traffic.OrdersReplicas)
	far := agent.Impairment{DelayMS: farDelayMS, JitterMS: farJitterMS, Loss: farLoss, Seed: seed}
	heldFault := func(name, condition string, fault faults.Constructor, on faults.Selector) phase {
		return phase{name: name, condition: condition, steps: []engine.Step{
			engine.Inject(name, fault, on), engine.Hold(condition, faultDuration), engine.Heal(name)}}
	}
	flap := engine.Single("cut", faults.CutLinks(), engine.Chosen("link"), flapDown, flapUp)
	cut := heldFault("cut-link", "one link is cut", faults.CutLinks(), engine.Chosen(cutEndsLabel))
	cut.prepare = []engine.Step{engine.Choose(cutEndsLabel, link)}
	cut.handsOver = true
	return []phase{
		cut,
		{
			name: "flapping-link", condition: "one link flaps", handsOver: true,
			prepare: []engine.Step{engine.Choose("link", link)},
			steps:   engine.Repeat(flapRounds, flap).Steps("flap"),
		},
		heldFault("busy-machine", "a node is limited to a tenth of a CPU", faults.LimitCPU(busyCPU),
			faults.Leader(traffic.OrdersReplicas)),
		heldFault("far-apart", "round trips take 150 ms, with jitter and 1 % loss",
			faults.Impair("far-apart", far, faults.Outbound), faults.All()),
		{
			name: "catch-up", condition: "a node catches up on 64 MB",
			prepare: []engine.Step{
				engine.Inject("behind", faults.Stop(), faults.Follower(traffic.OrdersReplicas)),
				engine.Do("publish a backlog", func(ctx context.Context, _ *engine.Run) error { return backlog.Publish(ctx) }),
			},
			steps: []engine.Step{engine.Heal("behind")},
		},
	}
}

// Scenario returns the scenario "needless-elections".
func Scenario() engine.Scenario {
	return engine.Scenario{
		Name: "needless-elections", Family: "needless-elections", Nightly: true, Seconds: 150,
		Doc: "a link is cut, a link flaps, a node is short of CPU, round trips take 150 ms, and a node catches up: " +
			"no leader changes, except for one handover when a link breaks",
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapPartition, cluster.CapNetwork, cluster.CapResources},
		Steps: func(p *engine.Plan) (steps []engine.Step) {
			backlog := &workload.Fill{Messages: backlogMessages, Streams: workload.Streams{Target: backlogStream,
				Subjects: []string{"backlog.>"}, PayloadBytes: backlogBytes}}
			for _, ph := range phases(p.Seed, backlog) {
				steps = append(steps, ph.stepsWithCount()...)
			}
			return traffic.UnderLoad(append(traffic.Writers(p), &workload.WorkQueue{Target: traffic.JobsStream, Rate: 2},
				backlog), append(steps, waitfor.Traffic())...)
		},
		Claims: claims,
	}
}

// stepsWithCount returns the phase's steps, surrounded by steps that measure its elections. The count includes the
// recovery after the fault, because a follower that returns with a higher term deposes its leader.
func (p phase) stepsWithCount() []engine.Step {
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
			if err != nil {
				return err
			}
			groups, deposed, added, maxAdded := after.since(before)
			r.Measure(p.name, "", map[string]any{"groups": groups, "deposed": deposed, "terms": added, "most": maxAdded})
			return nil
		}),
	})
}

// claims returns a claim for each phase, and the claims that no data was lost. A phase's claim limits the figures that
// stepsWithCount recorded: "groups" is the number of Raft groups compared, "deposed" the number whose term changed,
// "terms" the total increase of their terms, and "most" the largest increase in one group.
func claims(r *engine.Run) (cs []reports.Claim) {
	for _, p := range phases(r.Plan.Seed, nil) { // no step runs, so no backlog is needed
		text := "No Raft group loses its leader while %s."
		bounds := []check.Bound{check.AtMost("deposed", 0), check.AtMost("terms", 0)}
		releaseHandsOver := len(r.Chosen[cutEndsLabel]) > 0
		if p.handsOver && releaseHandsOver {
			text = "No Raft group has more than one election while %s."
			bounds = []check.Bound{check.AtMost("most", 1)}
		}
		c := engine.Claim("no-election-"+p.name, fmt.Sprintf(text, p.condition),
			check.Measured{Names: []string{p.name}, Needs: []check.Bound{check.AtLeast("groups", minGroups)}, Bounds: bounds})
		c.Information = !r.FastFailover() // only reported for nats-server, which has no pre-vote
		cs = append(cs, c)
	}
	cs = append(cs, traffic.Queued(traffic.JobsStream), engine.Claim("backlog-intact",
		"The backlog stream has every acknowledged message.",
		check.StreamAccounting{Target: backlogStream, MinAcked: backlogMessages}))
	const minAcked, minKVOps = 300, 100
	return append(cs, traffic.WriterClaims(r, minAcked, minKVOps,
		check.Preconditions{MinOps: 500, MinBefore: 100, MinDuring: 100, MinAfter: 20})...)
}
