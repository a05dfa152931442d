package everyday

import (
	"fmt"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
)

// The everyday scenarios run typical clients through a series of phases, each of which is one fault and the recovery
// from it (phases.go). This file lists their claims: statements that are checked against the recorded history after the
// run. Minimums such as MinAcked keep a claim from passing on too little traffic.

// claim returns the claim about the disruption that clients saw during the phase. For a server that does not
// promise to recover by itself, the result of a phase with a fault is only reported.
func (ph phase) claim(r *engine.Run) reports.Claim {
	checker := ph.disruption()
	text := "Without a fault, no call fails and no client is disconnected."
	if ph.name != noFault {
		text = "Every client is served again after " + ph.what + "."
	}
	if ph.maxFailed > 0 {
		text += fmt.Sprintf(" At most %d calls fail.", ph.maxFailed)
	}
	// Bystanders are extra clients on the nodes that the fault does not hit.
	if hasBystanders(r) {
		checker.Apart = ph.bystanders() // checked separately, with their own limits
		if ph.keepsLeaders {            // the fault is not expected to cause an election
			text += " Clients of the other nodes are only delayed: no call fails, no worker stalls, and asynchronous " +
				"publishes stay in order."
		}
	}
	c := engine.Claim(ph.name, text, checker)
	c.Information = ph.name != noFault && !selfHealing(r.Plan) // reported, but cannot fail the run
	return c
}

// claims returns one claim for each phase, followed by the claims about the whole run. jobs, backlog, settings, leases
// and files name the clients' streams and buckets.
func claims(r *engine.Run, phases []phase) (cs []reports.Claim) {
	for _, ph := range phases {
		cs = append(cs, ph.claim(r))
	}
	if hasBystanders(r) {
		cs = append(cs, bystandersLoseNothing()...)
	}
	nodes := len(r.Plan.Nodes())
	// Only membershipd repairs replicas. countRepairs (repairs.go) records these figures for each node and phase.
	if selfHealing(r.Plan) {
		cs = append(cs, engine.ConvergedWithSize(r),
			engine.ReplicasAgree(accountPrefix+"KV_"+settings, accountPrefix+"OBJ_"+files),
			engine.Claim("no-healing", "Without a fault, no node resyncs a replica.", check.Measured{
				Names: []string{repairsPrefix + noFault}, Nodes: nodes, Bounds: []check.Bound{check.AtMost("healings", 0)}}),
			engine.Claim("no-operator", "No replica stays damaged, and no file is left for an operator to review.",
				check.Measured{Names: []string{repairsPrefix}, Min: nodes * len(phases),
					Bounds: []check.Bound{check.AtMost("unhealed", 0), check.AtMost("to_review", 0)}}))
	}
	return append(cs, engine.FaultsInForce(r), traffic.Queued(jobs), traffic.Durable(settings),
		engine.Claim("backlog-intact", "No job in the backlog is lost, and no job is redelivered after its ack.",
			check.WorkQueue{Target: backlog, MinAcked: 450, MinHandled: 200}),
		engine.Claim("kv-watcher",
			"The watchers of the settings bucket receive revisions in order, up to the last value of every key.",
			check.Consumers{Target: settings, Kinds: []string{"watch"}, Clients: []string{workload.StockPrefix + "watch-"},
				MinClients: nodes, MinDeliveries: 20, Complete: true}),
		engine.Claim("presence-intact",
			"Messages in the presence bucket are removed only by their TTL or the per-subject limit.",
			check.StreamAccounting{Target: presenceStream, MinAcked: 100, AsConfigured: true}),
		engine.Claim("leases-serialized", "No two renewals of a lease succeed with the same expected revision.",
			check.CASSerialized{Target: leases}),
		engine.Claim("objects-intact", "A deleted object never reappears, and every other object is read back complete.",
			check.KeyRemoval{Target: files}))
}
