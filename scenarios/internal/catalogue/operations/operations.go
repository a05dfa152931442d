// Package operations has the scenarios in which people upgrade, grow and repair a deployment.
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

// outlastsElection is longer than an election, and than the pings that find a dead link.
const outlastsElection = faults.Duration(15 * time.Second)

var (
	theOrders = faults.Target{Stream: traffic.OrdersStream}
	converge  = engine.StepSpec{Verb: verb.Converge}
)

func roleIn(role faults.Role, of faults.Target) faults.Target {
	of.Role = role
	return of
}

func theNodes(ids ...cluster.NodeID) faults.Target { return faults.Target{Nodes: ids} }

func args(object string) json.RawMessage { return json.RawMessage(object) }

// nightlyPlan lists a plan in the catalogue.
func nightlyPlan(family string, p plan.Plan) engine.Scenario {
	s := p.Scenario()
	s.Family, s.Nightly = family, true
	return s
}

// Plans are what people do to a running cluster.
func Plans() []engine.Scenario {
	return []engine.Scenario{nightlyPlan("operations", growth()), nightlyPlan("operations", rollout())}
}

// writersAndReaders work on a stream, a bucket and a work queue.
func writersAndReaders() []load.Spec {
	return []load.Spec{{Do: load.Publish, To: traffic.OrdersStream}, {Do: "ordered-consumer", To: traffic.OrdersStream},
		{Do: "key-value", To: traffic.OrdersBucket}, {Do: "work-queue", To: traffic.JobsStream}}
}

func growth() plan.Plan {
	const down = faults.Duration(catalogue.NodeDownFor)
	return plan.Plan{
		Name: "growth", Topology: cluster.Single(3, 2), Workloads: writersAndReaders(),
		Doc: "the cluster and a stream grow from three nodes to five and back, while nodes are killed and frozen: no " +
			"acknowledged write is lost, and writes go on",
		Steps: []engine.StepSpec{
			{Verb: "add-node", Target: theNodes("n4")},
			{Verb: "kill", Target: faults.Target{Role: faults.RoleLeader}, For: down},
			{Verb: "add-node", Target: theNodes("n5")},
			converge,

			{Verb: "edit-stream", Target: theOrders, Args: args(`{"set": {"num_replicas": 5}}`)},
			{Verb: "kill", Target: roleIn(faults.RoleLeader, theOrders), For: down}, // while new replicas catch up
			converge,
			{Verb: "kill", Target: faults.Target{Role: faults.RoleMinority}, For: outlastsElection},
			converge,

			{Verb: "edit-stream", Target: theOrders, Args: args(`{"set": {"num_replicas": 3}}`)},
			{Verb: "pause", Target: roleIn(faults.RoleLeader, theOrders), For: faults.Duration(catalogue.LeaderSilentFor)},
			converge,
			{Verb: "kill", Target: theNodes("n5"), Label: "dead-host"},
			{Verb: "peer-remove", Of: "dead-host"},
			{Verb: verb.Heal, Of: "dead-host"},
			converge,
			{Verb: "peer-remove", Target: theNodes("n4")},
		},
	}
}

func rollout() plan.Plan {
	return plan.Plan{
		Name: "rollout", Topology: cluster.Single(3, 0), Workloads: writersAndReaders(),
		Doc: "each node in turn enters lame duck mode and returns with another address, as in Kubernetes: no " +
			"acknowledged write is lost, and writes go on",
		Steps: []engine.StepSpec{{Verb: "rollout"}},
	}
}
