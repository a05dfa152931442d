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

const noQuorumFor = 12 * time.Second

// quorumLoss kills each pair of nodes and brings them back one at a time.
func quorumLoss() engine.Scenario {
	var pairs [][2]cluster.NodeID // in the order in which they are killed
	return engine.Scenario{
		Name: "quorum-loss", Family: "quorum-loss", Seconds: 55, Load: engine.Light,
		Doc: "each pair of nodes is killed, then restarted one node at a time: " +
			"no write is acknowledged without a quorum, writes resume once one node is back, and no acknowledged write is lost",
		Needs: []cluster.Capability{cluster.CapLifecycle},
		Steps: func(p *engine.Plan) []engine.Step {
			pairs = [][2]cluster.NodeID{{"n1", "n2"}, {"n1", "n3"}, {"n2", "n3"}}
			p.Rand.Shuffle(len(pairs), func(i, j int) { pairs[i], pairs[j] = pairs[j], pairs[i] })
			var steps []engine.Step
			for i, pair := range pairs {
				steps = append(steps, losePair(i+1, pair)...)
			}
			return catalogue.UnderLoad(traffic.Standard(p), steps...)
		},
		Claims: func(r *engine.Run) []reports.Claim {
			var cs []reports.Claim
			for i, pair := range pairs {
				cs = append(cs, lostPairClaims(r, i+1, pair)...)
			}
			return append(append(cs, traffic.NoFalseReady()), traffic.StandardClaims(r, traffic.Minimum{Acked: 200, KVOps: 100},
				check.Preconditions{MinOps: 500, MinBefore: 100, MinDuring: 100, MinAfter: 20})...)
		},
	}
}

// Marks of a pair: its loss, the return of its first node and of its second.
func lostMark(n int) string   { return fmt.Sprintf("lost-%d", n) }
func firstMark(n int) string  { return fmt.Sprintf("first-back-%d", n) }
func secondMark(n int) string { return fmt.Sprintf("second-back-%d", n) }

func losePair(n int, pair [2]cluster.NodeID) []engine.Step {
	first, second := fmt.Sprintf("kill-%d-first", n), fmt.Sprintf("kill-%d-second", n)
	return slices.Concat([]engine.Step{
		engine.Inject(first, faults.Kill(), faults.Nodes(pair[0])),
		engine.Inject(second, faults.Kill(), faults.Nodes(pair[1])),
		engine.Mark(lostMark(n)), engine.Hold("no quorum", noQuorumFor),
	}, catalogue.WithStartTurn(
		engine.Mark(firstMark(n)), engine.Heal(first), waitfor.Evidence(secondMark(n)),
		engine.Mark(secondMark(n)), engine.Heal(second),
		engine.Converge(fmt.Sprintf("after the loss of %s and %s", pair[0], pair[1])),
	), []engine.Step{engine.MoreOps(traffic.OpsBetween)})
}

func lostPairClaims(r *engine.Run, n int, pair [2]cluster.NodeID) []reports.Claim {
	lost := engine.Window(lostMark(n), firstMark(n))
	survivor := string(r.Plan.Others(pair[:]...)[0])
	var reason []string
	if r.Plan.Server().Promises(cluster.ReadyNeedsQuorum) {
		reason = catalogue.NoQuorumReasons
	}
	return []reports.Claim{
		refusesWrites(fmt.Sprintf("no-ack-%d", n),
			fmt.Sprintf("While %s and %s are down, no new write is acknowledged.", pair[0],
				pair[1]), lost),
		catalogue.NeverReady(fmt.Sprintf("survivor-not-ready-%d", n), survivor+" stops reporting ready within 5 s of "+
			"losing its peers.",
			check.HealthCheck{Nodes: []string{survivor}, Window: lost, GraceSeconds: catalogue.QuorumGrace.Seconds(),
				ReasonContains: reason}),
		engine.Claim(fmt.Sprintf("writes-return-%d", n), fmt.Sprintf("Once %s is back, writes to the stream succeed again.",
			pair[0]),
			check.Availability{Window: engine.Window(firstMark(n), secondMark(n)), Targets: []string{traffic.OrdersStream},
				WithinSeconds: catalogue.LimitForBuild(r, catalogue.FastWriteRecovery, catalogue.MaxWriteRecovery).Seconds(),
				MinOK:         10}),
	}
}
