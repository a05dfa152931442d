package scenarios

import (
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

// This file tests the most common failure: one of three nodes dies by SIGKILL and restarts, while clients publish to
// the R3 stream ORDERS, consume it, and use a key-value bucket and a work queue. A quorum always remains, so writes
// must resume after an election, and no acknowledged write may be lost.
//
// The steps record a history, in which a mark names a moment. The claims are checked against that history after the
// run, each over the whole run or over the window between two marks.

const (
	// patientKills is the number of kills after which the cluster has time to converge: all nodes are ready again, and
	// all replicas are current and identical.
	patientKills = 3
	// hastyKills is the number of kills that follow without that wait. The next node dies while the previous one may
	// still be catching up, so the new leader may have to be elected with a lagging replica's vote.
	hastyKills = 3
)

// Limits on the write gap, the longest time without an acknowledged publish. "Fast failover" is membershipd's
// replacement of a dead leader without waiting for Raft's election timeout, which is 4 to 9 s in nats-server.
const (
	// maxKillGap applies without fast failover. It allows two elections, because the first may end in a split vote.
	maxKillGap = 25 * time.Second
	// maxPatientKillGap applies to patient kills with fast failover. At 3 s it is below the election timeout, so a
	// build that waits for that timeout fails.
	maxPatientKillGap = catalogue.FastKillGap
	// maxHastyKillGap applies to hasty kills with fast failover. The quorum then includes a node that must first sync
	// every Raft entry that it has missed.
	maxHastyKillGap = 10 * time.Second
)

// nodeKill returns the scenario that kills the stream leader, the meta leader and a stream follower, twice each.
func nodeKill() engine.Scenario {
	return engine.Scenario{
		Name: "node-kill", Family: "node-kill", Seconds: 40,
		Doc: "the stream leader, the meta leader and a follower are killed in turn, first with time to recover between " +
			"kills and then without: no acknowledged write is lost, and writes continue",
		Needs: []cluster.Capability{cluster.CapLifecycle},
		Observe: engine.Observe{
			MinDensity:  0.5, // on simulated machines, send half of the traffic, not a tenth
			ChecksProbe: func(_ cluster.NodeID, probe string) bool { return probe == "traffic" },
		},
		Steps:  nodeKillSteps,
		Claims: nodeKillClaims,
	}
}

func nodeKillSteps(p *engine.Plan) []engine.Step {
	// Each selector picks the node that has the role at the moment of the kill. The seed chooses their order.
	victims := []faults.Selector{catalogue.OrdersLeader(), faults.MetaLeader(), catalogue.OrdersFollower()}
	p.Rand.Shuffle(len(victims), func(i, j int) { victims[i], victims[j] = victims[j], victims[i] })

	steps := []engine.Step{engine.Mark("kills")}
	for i := range patientKills {
		// A phase kills the node, runs the given steps, restarts the node and waits for convergence. It sets the marks
		// "kill-1" and "kill-1-end", and so on, around the time that the node is down.
		//
		// waitfor.Evidence checks the claims that end at a mark as if that mark were set now. So here it waits until
		// the clients are served again after this kill.
		kill := catalogue.Phase(catalogue.KillLabel(i), faults.Kill(), victims[i%len(victims)])
		steps = append(steps, kill.Steps(
			catalogue.AwaitInFlightReplies(), // late acks from the dead node must not count as a failover
			waitfor.Evidence("kills-end"),
		)...)
	}
	for i := range hastyKills {
		name := catalogue.KillLabel(patientKills + i)
		steps = append(steps,
			engine.Inject(name, faults.Kill(), victims[i%len(victims)]),
			engine.Hold("one node down", catalogue.NodeDownFor),
			engine.Heal(name), // restarts the node
			// Wait only until the node knows its leaders. Killing the next node any earlier would break the quorum.
			catalogue.UntilRejoined(name),
		)
	}
	steps = append(steps, engine.Converge("after the last kill"), waitfor.Evidence("kills-end"), engine.Mark("kills-end"))

	// UnderLoad starts the cluster and the clients before the steps, and reads all data back after them. The clients
	// get the retries and heartbeats that docs/clients.md recommends.
	return catalogue.UnderLoad(withRecommendedClientSettings(p, traffic.Standard(p)), steps...)
}

func nodeKillClaims(r *engine.Run) []reports.Claim {
	allKills := engine.Window("kills", "kills-end")
	return slices.Concat(
		// No acknowledged write is lost or duplicated, the bucket is linearizable, consumers miss nothing, and the
		// replicas agree. The minimum counts keep an idle run from passing: below them, a claim is inconclusive.
		// MinBefore, MinDuring and MinAfter count operations before the first fault, during faults and after the last.
		traffic.StandardClaims(r, traffic.Minimum{Acked: 300, KVOps: 200},
			check.Preconditions{MinOps: 800, MinBefore: 100, MinDuring: 100, MinAfter: 20}),
		[]reports.Claim{engine.ConsumersAgree(traffic.JobsConsumer)}, // all nodes have the same work queue consumer state
		writeGapClaims(r, allKills),
		[]reports.Claim{
			catalogue.WritersRecover(allKills), // no publisher or key-value client is left without service
			traffic.NoFalseReady(),             // no node keeps reporting ready while clients cannot write
		},
		survivorsInRotation(r),
	)
}

// writeGapClaims limits the write gap. With fast failover, the patient kills have a separate claim, so that the time
// allowed for a catch-up cannot hide a slow failover.
func writeGapClaims(r *engine.Run, allKills check.Window) []reports.Claim {
	if !r.FastFailover() {
		return []reports.Claim{
			catalogue.WritesContinue("write-gap", catalogue.Writes{Window: allKills, MaxGap: maxKillGap, MinAcked: 100}),
		}
	}
	patient := engine.Window(allKills.From, catalogue.KillLabel(patientKills-1)+"-end")
	return []reports.Claim{
		catalogue.WritesContinue("write-gap",
			catalogue.Writes{Window: patient, MaxGap: maxPatientKillGap, MinAcked: 20}),
		catalogue.WritesContinue("write-gap-with-catch-up",
			catalogue.Writes{Window: allKills, MaxGap: maxHastyKillGap, MinAcked: 100}),
	}
}

// survivorsInRotation claims that during each patient kill, the other two nodes keep answering 200 on /readyz, so that
// a load balancer keeps them in rotation. Plain nats-server has no such endpoint, and gets no claim.
func survivorsInRotation(r *engine.Run) []reports.Claim {
	if !r.Plan.Server().Promises(cluster.ServesDuringElections) {
		return nil
	}
	var claims []reports.Claim
	for i := range patientKills {
		name := catalogue.KillLabel(i)
		killed := r.Chosen[name] // the node that the fault's selector picked
		claims = append(claims, engine.Claim("in-rotation-"+name,
			"While one node is down, the other nodes pass the health check for load balancers, even during elections.",
			check.HealthCheck{
				Probe:  "traffic", // /readyz
				Nodes:  cluster.Names(r.Plan.Others(killed...)),
				Window: engine.Window(name, name+"-end"),
				Want:   check.WantAlways200,
				MinHz:  catalogue.MinPollHz, // with too few polls, the claim is inconclusive
			}))
	}
	return claims
}
