// Package network has the scenarios with partitions and degraded links.
package network

import (
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
)

// A scenario is a list of steps, and claims that are checked against the recorded history afterwards. Each scenario
// here runs one or two partitions in turn under the standard load. "The leader" is the leader of that load's orders
// stream, and r.Chosen maps a partition's name to the nodes that its fault was applied to.

const (
	// How long a partition lasts. A nats-server leader notices a lost quorum after 10 to 20 s, and a follower campaigns
	// within 9 s.
	leaderCutFor   = 20 * time.Second
	followerCutFor = 10 * time.Second
	partitionGap   = 15 * time.Second // how long writes may pause; an election takes up to 10 s
	partitionGrace = 5                // seconds for which a minority may still ack the operations in flight
)

// minority says which nodes a partition leaves without a quorum.
type minority int

const (
	none    minority = iota
	victims          // the nodes that the fault is applied to
	others           // the remaining nodes
	all
)

func (m minority) nodes(p *engine.Plan, selected []cluster.NodeID) []cluster.NodeID {
	switch m {
	case victims:
		return selected
	case others:
		return p.Others(selected...)
	case all:
		return p.Nodes()
	case none:
	}
	return nil
}

// partitionPhase is one partition: its fault, the nodes that it leaves without a quorum, and its duration.
type partitionPhase struct {
	catalogue.FaultPhase
	minority minority
	length   time.Duration
}

// cut returns a partition that lasts long enough for a leader to notice a lost quorum.
func cut(name string, fault faults.Constructor, on faults.Selector, m minority) partitionPhase {
	return partitionPhase{catalogue.Phase(name, fault, on), m, leaderCutFor}
}

// cutFollower returns a shorter partition, in which the leader keeps its quorum.
func cutFollower(name string, fault faults.Constructor, on faults.Selector, m minority) partitionPhase {
	return partitionPhase{catalogue.Phase(name, fault, on), m, followerCutFor}
}

// Partitions returns a scenario for each shape of partition. They are separate because they fail in different ways.
func Partitions() []engine.Scenario {
	leader, follower, both := catalogue.OrdersLeader(), catalogue.OrdersFollower(),
		faults.LeaderAndFollower(traffic.OrdersReplicas)
	daily := []engine.Scenario{
		partition("partition", "the leader, then a follower, is cut off from both peers while clients still reach it",
			cut("leader-isolated", faults.Isolate(), leader, victims),
			cutFollower("follower-isolated", faults.Isolate(), follower, victims)),
		partition("partition-bridge",
			"the link between the leader and a follower is cut, while the third node still reaches both",
			cutFollower("bridge", faults.CutLinks(), both, none)),
		partition("partition-one-way", "the leader's outbound packets are dropped, then its inbound packets",
			cut("outbound", faults.DropOutbound(), leader, victims), cut("inbound", faults.DropInbound(), leader, victims)),
	}
	nightly := []engine.Scenario{
		partition("partition-split", "the cluster splits in two, with the leader first in the majority and then in the "+
			"minority",
			cut("leader-in-majority", faults.Partition(), both, others), cut("leader-in-minority", faults.Partition(), leader,
				victims)),
		partition("partition-ring", "each node receives packets from one peer only, so that no two nodes can form a quorum",
			cut("ring", faults.MajorityRing(), faults.All(), all)),
		partition("partition-clients", "clients are cut off from the leader while its peers still reach it",
			cut("clients", faults.CutClients(), leader, none)),
		partition("partition-routes",
			"the route port of the leader, then of a follower, is blocked while its other ports work",
			cut("leader-routes", faults.CutRoutes(), leader, victims),
			cutFollower("follower-routes", faults.CutRoutes(), follower, victims)),
	}
	for i := range nightly {
		nightly[i].Nightly = true
	}
	return append(daily, nightly...)
}

func partition(name, what string, phases ...partitionPhase) engine.Scenario {
	promise := "a majority keeps accepting writes, a minority acknowledges none"
	leavesMajority := func(p partitionPhase) bool { return p.minority != all }
	if !slices.ContainsFunc(phases, leavesMajority) {
		promise = "no node reports ready or acknowledges writes"
	}
	return engine.Scenario{
		Name: name, Family: "partition", Seconds: 5 + 22*len(phases),
		Doc:   what + ": " + promise + ", and no acknowledged write is lost",
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapPartition},
		Steps: func(p *engine.Plan) []engine.Step {
			var steps []engine.Step
			for _, ph := range phases {
				steps = append(steps, ph.Steps(engine.Hold("partitioned", ph.length))...)
			}
			return catalogue.UnderLoad(traffic.Standard(p), steps...)
		},
		Claims: func(r *engine.Run) []reports.Claim {
			var cs []reports.Claim
			for _, ph := range phases {
				cs = append(cs, ph.claims(r)...)
			}
			return append(cs, traffic.StandardClaims(r, traffic.Minimum{Acked: 300, KVOps: 40},
				check.Preconditions{MinOps: 300 + 100*len(phases), MinBefore: 100, MinDuring: 100, MinAfter: 20})...)
		},
	}
}

// claims returns the claims about the time of the partition: the majority, if there is one, keeps accepting writes, and
// the minority neither reports ready nor acknowledges writes.
func (p partitionPhase) claims(r *engine.Run) []reports.Claim {
	var cs []reports.Claim
	gap := partitionGap
	if p.minority != none { // a quorum agrees that the node is gone, so a build with fast failover gets a lower limit
		gap = catalogue.LimitForBuild(r, catalogue.AdjustForFailover(r, catalogue.FastSilenceGap), gap)
	}
	if p.minority != all {
		cs = append(cs, catalogue.WritesContinue(p.Name+"-majority-serves",
			catalogue.Writes{Window: p.Window(), MaxGap: gap, MinAcked: 20}))
	}
	if p.minority == none {
		return cs
	}
	nodes := cluster.Names(p.minority.nodes(r.Plan, r.Chosen[p.Name]))
	return append(cs,
		catalogue.NeverReady(p.Name+"-minority-not-ready", "Within 5 s of losing its quorum, a node stops reporting ready.",
			check.HealthCheck{Nodes: nodes, Window: p.Window(), GraceSeconds: catalogue.QuorumGrace.Seconds()}),
		engine.Claim(p.Name+"-minority-refuses", "Within 5 s of losing its quorum, a node stops acknowledging writes.",
			check.NoAck{Window: p.Window(), GraceSeconds: partitionGrace, Nodes: nodes, MinAttempts: 5}))
}
