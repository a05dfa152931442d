// Package uploads contains the scenario in which an object store's leader fails while clients replace objects.
// Afterwards, either the old or the new version of each object must be completely readable.
package uploads

import (
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/sut/cluster"
)

// Scenario returns the scenario "object-failover". It runs only on membershipd, because nats-server does not verify
// what a Put has stored.
func Scenario() engine.Scenario {
	return engine.Scenario{
		Name: "object-failover", Family: "object-failover", Only: cluster.Membershipd,
		Seconds: 25,
		Observe: engine.Observe{Unsampled: true}, // no claim needs polls of the health endpoints
		Doc: "an object store's leader is killed, stopped and frozen while clients replace objects: " +
			"each object stays readable, in its old or its new version",
		Needs: []cluster.Capability{cluster.CapLifecycle},
		Steps: func(*engine.Plan) []engine.Step {
			return slices.Concat(
				[]engine.Step{engine.StartAll(), engine.Converge("first start"), engine.StartLoad(&replacers{})},
				loseLeader("kill", faults.Kill(), time.Second),
				loseLeader("stop", faults.Stop(), time.Second),
				loseLeader("pause", faults.Pause(), catalogue.LeaderSilentFor),
				[]engine.Step{engine.MoreOps(2 * clientCount), engine.PauseLoad(), engine.Converge("at the end"),
					engine.ReadBackWithin(time.Minute)})
		},
		Claims: func(r *engine.Run) []reports.Claim {
			return []reports.Claim{
				engine.Claim("objects-readable",
					"Each object can be read completely, in its last acknowledged version or a later one.",
					check.KVDurable{Target: bucket, MinKeys: 2 * clientCount}),
				engine.Converged(r), engine.FaultsInForce(r),
				// The run proves nothing unless clients succeeded before and after the faults, and the bucket was read
				// back completely (Drained).
				engine.EnoughTraffic(check.Preconditions{MinOps: 8 * clientCount, MinBefore: clientCount, MinAfter: clientCount,
					Drained: []string{bucket}}),
			}
		},
	}
}

// loseLeader returns steps that wait for two more successful operations per client on average, and then inject fault
// into the object store's leader. duration must be longer than an election.
func loseLeader(name string, fault faults.Constructor, duration time.Duration) []engine.Step {
	// BUS is membershipd's account for application streams.
	return []engine.Step{engine.MoreOps(2 * clientCount), engine.Inject(name, fault, faults.Leader("BUS/"+stream)),
		engine.Hold("the leader is away", duration), engine.Heal(name), engine.Converge("after the " + name)}
}
