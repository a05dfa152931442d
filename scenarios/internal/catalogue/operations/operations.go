// Package operations contains the scenarios in which an operator upgrades, grows or repairs a deployment under
// load, and the scenarios with more than one cluster.
package operations

import (
	"encoding/json"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
)

// The scenarios in this file are plans, which list their faults and operator actions as data. Each step selects its
// nodes by ID or by role. A role refers to the meta group unless the target names a stream.

// outlastsElection is a fault duration that exceeds both an election and the time that pings take to detect a dead
// link.
const outlastsElection = faults.Duration(15 * time.Second)

var (
	ordersTarget = faults.Target{Stream: traffic.OrdersStream}
	converge     = engine.StepSpec{Verb: verb.Converge} // waits until the cluster has recovered
)

func withRole(role faults.Role, of faults.Target) faults.Target {
	of.Role = role
	return of
}

func nodeTarget(ids ...cluster.NodeID) faults.Target { return faults.Target{Nodes: ids} }

func args(object string) json.RawMessage { return json.RawMessage(object) }

// nightlyPlan converts a plan into a nightly scenario of the given family.
func nightlyPlan(family string, p plan.Plan) engine.Scenario {
	s := p.Scenario()
	s.Family, s.Nightly = family, true
	return s
}

// Plans returns the scenarios "growth" and "rollout", which change a running cluster's membership or addresses.
func Plans() []engine.Scenario {
	return []engine.Scenario{nightlyPlan("operations", growth()), nightlyPlan("operations", rollout())}
}

// writersAndReaders returns workloads for a stream, a bucket and a work queue.
func writersAndReaders() []load.Spec {
	return []load.Spec{{Do: load.Publish, To: traffic.OrdersStream}, {Do: "ordered-consumer", To: traffic.OrdersStream},
		{Do: "key-value", To: traffic.OrdersBucket}, {Do: "work-queue", To: traffic.JobsStream}}
}

// growth scales the cluster and the orders stream up and down again, with a fault during each change.
func growth() plan.Plan {
	const down = faults.Duration(catalogue.NodeDownFor)
	const members, spares = 3, 2 // n4 and n5 join later
	return plan.Plan{
		Name: "growth", Topology: cluster.Single(members, spares), Workloads: writersAndReaders(),
		Doc: "the cluster and a stream scale from three nodes to five and back, while nodes are killed and frozen: " +
			"no acknowledged write is lost, and writes continue",
		Steps: []engine.StepSpec{
			{Verb: "add-node", Target: nodeTarget("n4")},
			{Verb: "kill", Target: faults.Target{Role: faults.RoleLeader}, For: down},
			{Verb: "add-node", Target: nodeTarget("n5")},
			converge,

			{Verb: "edit-stream", Target: ordersTarget, Args: args(`{"set": {"num_replicas": 5}}`)},
			{Verb: "kill", Target: withRole(faults.RoleLeader, ordersTarget), For: down}, // while new replicas catch up
			converge,
			{Verb: "kill", Target: faults.Target{Role: faults.RoleMinority}, For: outlastsElection},
			converge,

			{Verb: "edit-stream", Target: ordersTarget, Args: args(`{"set": {"num_replicas": 3}}`)},
			{Verb: "pause", Target: withRole(faults.RoleLeader, ordersTarget), For: faults.Duration(catalogue.LeaderSilentFor)},
			converge,

			// Remove a dead node and then a running one. A fault without For lasts until it is healed, and Of refers to
			// the nodes of the step with that Label.
			{Verb: "kill", Target: nodeTarget("n5"), Label: "dead-host"},
			{Verb: "peer-remove", Of: "dead-host"},
			{Verb: verb.Heal, Of: "dead-host"},
			converge,
			{Verb: "peer-remove", Target: nodeTarget("n4")},
		},
	}
}

func rollout() plan.Plan {
	return plan.Plan{
		Name: "rollout", Topology: cluster.Single(3, 0 /* spares */), Workloads: writersAndReaders(),
		Doc: "each node in turn enters lame duck mode and restarts with a new address, as in Kubernetes: " +
			"no acknowledged write is lost, and writes continue",
		Steps: []engine.StepSpec{{Verb: "rollout"}},
	}
}
