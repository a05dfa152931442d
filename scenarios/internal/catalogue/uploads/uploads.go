// Package uploads has a bucket's leader fail while clients replace its objects.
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

// Scenario is for membershipd alone: nats-server does not look at what a Put has stored.
func Scenario() engine.Scenario {
	return engine.Scenario{
		Name: "object-failover", Family: "object-failover", Only: cluster.Membershipd, Seconds: 25, Unsampled: true,
		Doc: "a bucket's leader is killed, stopped and frozen while clients replace objects: the old or the new " +
			"version of each is readable",
		Needs: []cluster.Capability{cluster.CapLifecycle},
		Steps: func(*engine.Plan) []engine.Step {
			return slices.Concat(
				[]engine.Step{engine.StartAll(), engine.Converge("first start"), engine.StartLoad(&replacers{})},
				loseLeader("kill", faults.Kill(), time.Second),
				loseLeader("stop", faults.Stop(), time.Second),
				loseLeader("pause", faults.Pause(), catalogue.LeaderSilentFor),
				[]engine.Step{engine.MoreOps(2 * clients), engine.PauseLoad(), engine.Converge("at the end"),
					engine.ReadBackWithin(time.Minute)})
		},
		Claims: func(r *engine.Run) []reports.Claim {
			return []reports.Claim{
				engine.Claim("objects-readable", "Each object can be read whole, in its last acknowledged version or a "+
					"later one.", check.KVDurable{Target: bucket, MinKeys: 2 * clients}),
				engine.Converged(r), engine.FaultsInForce(r),
				engine.EnoughTraffic(check.Preconditions{MinOps: 8 * clients, MinBefore: clients, MinAfter: clients,
					Drained: []string{bucket}}),
			}
		},
	}
}

// loseLeader takes a time that is longer than the election.
func loseLeader(name string, fault faults.Constructor, lasts time.Duration) []engine.Step {
	return []engine.Step{engine.MoreOps(2 * clients), engine.Inject(name, fault, faults.Leader("BUS/"+stream)),
		engine.Hold("the leader is away", lasts), engine.Heal(name), engine.Converge("after the " + name)}
}
