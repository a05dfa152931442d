package scenarios

import (
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/internal/catalogue/waitfor"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
)

// This file tests the loss of the Raft quorum. Two of three nodes die by SIGKILL while clients write to R3 streams.
// The survivor must acknowledge nothing, because it cannot replicate a write, and must stop reporting ready on
// /healthz. Writes must resume as soon as one node is back, without waiting for the other. The nodes run plain
// nats-server, or membershipd, a daemon that embeds it and replaces a lost leader sooner ("fast failover").
//
// The steps record a history, in which a mark names a moment. The claims are checked against that history after the
// run, each over the whole run or over the window between two marks. Each of the three outages has these marks:
//
//	"lost"         both nodes are dead; from here on, no acks and no readiness
//	"first-back"   one node restarts; writes must resume
//	"second-back"  the other node restarts

// noQuorumFor is how long both nodes stay down. It outlasts nats-server's election timeout of 4 to 9 s, and the 5 s
// that the survivor has to notice the loss.
const noQuorumFor = 12 * time.Second

// quorumLoss returns the scenario that kills each pair of nodes, and restarts the two nodes one at a time.
func quorumLoss() engine.Scenario {
	var outages []outage // set by Steps, which runs before Claims
	return engine.Scenario{
		Name: "quorum-loss", Family: "quorum-loss", Seconds: 55,
		Doc: "each pair of nodes is killed, then restarted one node at a time: " +
			"no write is acknowledged without a quorum, writes resume once one node is back, and no acknowledged write is lost",
		Needs: []cluster.Capability{cluster.CapLifecycle},
		Steps: func(p *engine.Plan) []engine.Step {
			outages = planOutages(p)
			var steps []engine.Step
			for _, o := range outages {
				steps = append(steps, o.steps()...)
			}
			// UnderLoad starts the cluster and the clients before the steps, and reads all data back after them.
			return catalogue.UnderLoad(traffic.Standard(p), steps...)
		},
		Claims: func(r *engine.Run) []reports.Claim {
			var claims []reports.Claim
			for _, o := range outages {
				claims = append(claims, o.claims(r)...)
			}
			claims = append(claims, traffic.NoFalseReady()) // no node keeps reporting ready while clients cannot write
			// No acknowledged write is lost or duplicated, the bucket is linearizable, consumers miss nothing, and the
			// replicas agree. The minimum counts keep an idle run from passing: below them, a claim is inconclusive.
			// MinBefore, MinDuring and MinAfter count operations before the first fault, during faults and after the last.
			return append(claims, traffic.StandardClaims(r, traffic.Minimum{Acked: 200, KVOps: 100},
				check.Preconditions{MinOps: 500, MinBefore: 100, MinDuring: 100, MinAfter: 20})...)
		},
	}
}

// outage is the loss of two nodes.
type outage struct {
	number        int            // from 1; it makes the names of marks, faults and claims unique
	first, second cluster.NodeID // in the order in which they are killed, and restarted
}

// planOutages returns an outage for each pair of nodes, in an order that the seed chooses.
func planOutages(p *engine.Plan) []outage {
	outages := []outage{{first: "n1", second: "n2"}, {first: "n1", second: "n3"}, {first: "n2", second: "n3"}}
	p.Rand.Shuffle(len(outages), func(i, j int) { outages[i], outages[j] = outages[j], outages[i] })
	for i := range outages {
		outages[i].number = i + 1
	}
	return outages
}

// name appends the outage's number to the name of a mark or a claim.
func (o outage) name(prefix string) string { return fmt.Sprintf("%s-%d", prefix, o.number) }

func (o outage) steps() []engine.Step {
	killFirst, killSecond := o.name("kill")+"-first", o.name("kill")+"-second"
	return slices.Concat(
		[]engine.Step{
			engine.Inject(killFirst, faults.Kill(), faults.Nodes(o.first)),
			engine.Inject(killSecond, faults.Kill(), faults.Nodes(o.second)),
			engine.Mark(o.name("lost")),
			engine.Hold("no quorum", noQuorumFor),
		},
		// The recovery is timed, so it takes turns with the node starts of other test clusters on this machine.
		catalogue.WithStartTurn(
			engine.Mark(o.name("first-back")),
			engine.Heal(killFirst),                  // restarts the node
			waitfor.Evidence(o.name("second-back")), // until the claim that ends at this mark holds: writes resume
			engine.Mark(o.name("second-back")),
			engine.Heal(killSecond),
			// Wait until all nodes are ready, and all replicas are current and identical.
			engine.Converge(fmt.Sprintf("after the loss of %s and %s", o.first, o.second)),
		),
		[]engine.Step{engine.MoreOps(traffic.OpsBetween)}, // normal traffic before the next outage
	)
}

func (o outage) claims(r *engine.Run) []reports.Claim {
	bothDown := engine.Window(o.name("lost"), o.name("first-back"))
	oneDown := engine.Window(o.name("first-back"), o.name("second-back"))
	survivor := string(r.Plan.Others(o.first, o.second)[0])

	// membershipd's /healthz must give "no quorum" as the reason. Plain nats-server does not promise a reason.
	var reasons []string
	if r.Plan.Server().Promises(cluster.ReadyNeedsQuorum) {
		reasons = catalogue.NoQuorumReasons
	}
	// The limit is 30 s, which allows for an election or two. membershipd's fast failover does not wait for the
	// election timeout, and gets 10 s, mostly for the node's start on a busy machine.
	maxRecovery := catalogue.LimitForBuild(r, catalogue.FastWriteRecovery, catalogue.MaxWriteRecovery)

	return []reports.Claim{
		catalogue.RefusesWrites(o.name("no-ack"),
			fmt.Sprintf("While %s and %s are down, no new write is acknowledged.", o.first, o.second), bothDown),
		catalogue.NeverReady(o.name("survivor-not-ready"),
			survivor+" stops reporting ready within 5 s of losing its peers.",
			check.HealthCheck{Nodes: []string{survivor}, Window: bothDown,
				GraceSeconds: catalogue.QuorumGrace.Seconds(), ReasonContains: reasons}),
		engine.Claim(o.name("writes-return"),
			fmt.Sprintf("Once %s is back, writes to the stream succeed again.", o.first),
			check.Availability{Window: oneDown, Targets: []string{traffic.OrdersStream},
				WithinSeconds: maxRecovery.Seconds(), MinOK: 10}),
	}
}
