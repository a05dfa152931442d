package engine

import (
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// Claim is a claim that must hold.
func Claim(id, text string, c check.Checker) reports.Claim {
	return reports.Claim{ID: id, Text: text, Spec: check.Of(c), Expect: check.Pass}
}

// NegativeControl is a claim that must fail, for the reason that code names. It shows that the
// checker can detect a failure.
func NegativeControl(id, text, code string, c check.Checker) reports.Claim {
	return reports.Claim{ID: id, Text: text, Spec: check.Of(c), Expect: check.Fail, ExpectCode: code}
}

// Window is the time between two marks; "" means the start or the end of the run.
func Window(from, to string) check.Window { return check.Window{From: from, To: to} }

// FaultsInForce claims that every fault of the plan was in force.
func FaultsInForce(r *Run) reports.Claim {
	return Claim("faults-in-force",
		"Every fault took effect: probes found it active while it was injected, and not before or after.",
		check.Faults{Min: r.Count(KindInject)})
}

// Converged claims that the cluster converged at every step [Converge].
func Converged(r *Run) reports.Claim { return converged(r, 0) }

// ConvergedWithSize is [Converged], but the claim also states how many members the scenario's topology has. The
// checker needs that number for a stored history whose convergence events do not count the members. A released
// scenario cannot switch between the two functions, because that would change its claims.
func ConvergedWithSize(r *Run) reports.Claim { return converged(r, len(r.Scenario.Topology.Members())) }

func converged(r *Run, nodes int) reports.Claim {
	c := check.Converged{Min: r.Count(KindConverge), Buckets: r.Plan.Server().Buckets(),
		Replicas: r.Scenario.Cluster.Replicas, Nodes: nodes}
	text := "The cluster recovered every time: all nodes were ready, membershipd's six buckets had a leader and all " +
		"their replicas, and all replicas were current and identical."
	if c.Buckets == 0 {
		c.Buckets = -1
		text = "The cluster recovered every time: all nodes were ready, and all replicas were current and identical."
	}
	if s := r.Scenario.Observe.UnevenStream; s != "" {
		text += " The replicas of " + s + " need only end at the same sequence."
	}
	return Claim("converged", text, c)
}

// ReplicasAgree claims that the nodes' own files hold the same messages. A stream is named
// ACCOUNT/STREAM.
func ReplicasAgree(streams ...string) reports.Claim {
	return Claim("replicas-agree", "The files on all three nodes hold the same messages, with valid checksums.",
		check.ReplicaAgreement{Targets: streams, Source: "blocks", Nodes: defaultReplicas, AllowDeleted: true})
}

// ConsumersAgree claims that the nodes know the same about durable consumers, each named
// ACCOUNT/STREAM/CONSUMER, once the clients are gone. It does not hold after a leader was cut off
// from its peers: nats-server 2.15.2 takes minutes to correct the consumers of such a node.
func ConsumersAgree(consumers ...string) reports.Claim {
	return Claim("consumers-agree",
		"All nodes agree on which messages the durable consumers have delivered, and which were acknowledged.",
		check.ReplicaAgreement{Targets: consumers, Source: history.SourceConsumers, Nodes: defaultReplicas})
}

// StreamKept claims that the cluster still has a stream, unchanged, when [Inspect] looks [After]
// the faults.
func StreamKept(stream string) reports.Claim {
	return Claim("stream-kept",
		"The stream still exists, with the same configuration, once every /healthz returns 200 again.",
		check.StreamMetadata{Target: stream, Last: After})
}

// EnoughTraffic claims that the run did enough to be judged.
func EnoughTraffic(p check.Preconditions) reports.Claim {
	return Claim("enough-traffic",
		"Enough operations ran before, during and after the faults, and all data was read back.", p)
}

// stepsDone is the mark after the last step.
const stepsDone = "steps-done"

// allStepsRan is a claim of every scenario. One that stopped early does not pass, even if its other
// claims hold.
func allStepsRan() reports.Claim {
	return Claim("all-steps-ran", "Every step of the scenario ran.",
		check.Preconditions{MinOps: -1, Marks: []string{stepsDone}})
}

// answersMatch is a claim of every scenario in which clients got answers.
func answersMatch() reports.Claim {
	return Claim("answers-match", "Every response that a client received matches its request.", check.Answers{})
}
