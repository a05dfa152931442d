package acl

import (
	"fmt"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/clients/access"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	apiCalls    = 100              // before, between and after the faults
	apiFaultFor = 10 * time.Second // longer than an election
)

// ControlAPI calls every method for users, roles and rooms at random, while the leader of the users
// fails.
func ControlAPI() engine.Scenario {
	return engine.Scenario{
		Name: "control-api", Family: "acl", Only: cluster.Membershipd, Nightly: true, Seconds: 70,
		Doc: "administrators change users, roles and rooms at random while a leader is isolated, frozen and killed: the " +
			"responses match a model of the control API, and each change is enforced and audited",
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapPartition},
		Steps: func(*engine.Plan) []engine.Step {
			calls := engine.MoreWrites(check.TargetAPI, apiCalls)
			steps := []engine.Step{engine.StartAll(), engine.Converge("first start"),
				engine.StartLoad(&access.Churn{}, &access.Calls{}), calls}
			for i, fault := range []faults.Constructor{faults.Isolate(), faults.Pause(), faults.Kill()} {
				name := fmt.Sprintf("fault-%d", i+1)
				steps = append(steps, engine.Inject(name, fault, faults.Leader(traffic.UsersReplicas)),
					engine.Hold("the leader fails", apiFaultFor), engine.Heal(name), calls)
			}
			return append(steps, engine.PauseLoad(), engine.Converge("after the faults"), engine.ReadBackWithin(time.Minute),
				engine.Converge("at the end"))
		},
		Claims: func(r *engine.Run) []reports.Claim {
			return append(ChurnClaims(), Linearizable(), engine.ReplicasAgree(traffic.UsersReplicas), engine.Converged(r),
				engine.FaultsInForce(r),
				engine.EnoughTraffic(check.Preconditions{MinOps: 4 * apiCalls, MinBefore: apiCalls, MinDuring: apiCalls,
					MinAfter: apiCalls}))
		},
	}
}

// Linearizable is the claim about [access.Calls].
func Linearizable() reports.Claim { return load.APILinearizableClaim() }

// ChurnClaims are those about [access.Churn].
func ChurnClaims() []reports.Claim { return load.ChurnClaims() }
