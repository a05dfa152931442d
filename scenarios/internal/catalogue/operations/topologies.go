package operations

import (
	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// This file has the nightly scenarios for superclusters and leaf nodes. Each is a plan, which describes a run as data:
// the clusters, their streams, the clients' workloads, the faults, and what must hold at the end.

// Topologies returns the scenarios with more than one cluster. They run only on plain nats-server: membershipd has
// no gateways, and the scenario "second-site" covers its leaf nodes.
func Topologies() []engine.Scenario {
	return []engine.Scenario{nightlyPlan("topologies", lostCluster()), nightlyPlan("topologies", leafCutOff())}
}

// streamIn returns a stream that is placed in the named cluster. settings is its configuration as JetStream API
// JSON.
func streamIn(site, settings string) workload.Object {
	o, _ := workload.ReadStream([]byte(settings)) // the settings are constants, and a test validates each plan
	o.Cluster = site
	return o
}

// lostCluster returns a plan in which a supercluster loses one cluster. It has three clusters, so that the meta
// group keeps its quorum.
func lostCluster() plan.Plan {
	west := faults.Target{Cluster: "west"}
	return plan.Plan{
		Name: "lost-cluster", Kind: cluster.NATSServer,
		Doc: "one cluster of a supercluster loses its gateway connections, then all its nodes: " +
			"writes continue in the other clusters, and the mirror in the lost cluster catches up",
		// The nodes are n1 to n3, n4 to n6, and n7. Without west, four of the seven remain.
		Topology: cluster.Topology{Clusters: []cluster.Site{{Name: "east", Nodes: cluster.Numbered(1, 3)},
			{Name: "west", Nodes: cluster.Numbered(4, 3)}, {Name: "south", Nodes: cluster.Numbered(7, 1)}}},
		Objects: []workload.Object{
			streamIn("east", `{"name": "ORDERS", "subjects": ["orders.>"], "num_replicas": 3}`),
			streamIn("west", `{"name": "STANDBY", "mirror": {"name": "ORDERS"}, "num_replicas": 3}`),
		},
		// From is the cluster that the clients connect to.
		Workloads: []load.Spec{{Do: load.Publish, To: "ORDERS", From: "south"}, {Do: "request", From: "west"}},
		Steps: []engine.StepSpec{
			{Verb: "cut-gateways", Target: west, For: outlastsElection}, converge,
			{Verb: "kill", Target: west, For: outlastsElection},
		},
		Checks: plan.Checks{CopiesComplete: []string{"STANDBY"}}, // the mirror must end up with every message
	}
}

// leafCutOff returns a plan in which a leaf node keeps storing messages while it cannot reach the hub that sources
// them.
func leafCutOff() plan.Plan {
	shop := faults.Target{Cluster: "shop"}
	return plan.Plan{
		Name: "leaf-cut-off", Kind: cluster.NATSServer,
		Doc: "a leaf node with its own JetStream domain is cut off from its hub, then killed while cut off: " +
			"its clients keep writing, and the hub sources every message",
		Topology: cluster.Topology{Clusters: []cluster.Site{{Name: "hub", Nodes: cluster.Numbered(1, 3), Domain: "hub"},
			{Name: "shop", Nodes: []cluster.NodeSpec{{ID: "leaf1"}}, LeafOf: "hub", Domain: "shop"}}},
		Objects: []workload.Object{
			streamIn("shop", `{"name": "SALES", "subjects": ["sales.>"], "num_replicas": 1}`),
			streamIn("hub", `{"name": "ALL_SALES", "num_replicas": 3,
				"sources": [{"name": "SALES", "external": {"api": "$JS.shop.API"}}]}`),
		},
		Workloads: []load.Spec{{Do: load.Publish, To: "SALES", From: "shop"}},
		Steps: []engine.StepSpec{
			{Verb: "cut-leafs", Target: shop, For: 2 * outlastsElection}, converge, // longer than a write may wait
			{Verb: "cut-leafs", Target: shop, Label: "cut-again"}, // without For, it lasts until the heal step
			{Verb: "kill", Target: shop, For: faults.Duration(catalogue.NodeDownFor)},
			{Verb: "heal", Of: "cut-again"},
		},
		Checks: plan.Checks{CopiesComplete: []string{"ALL_SALES"}},
	}
}
