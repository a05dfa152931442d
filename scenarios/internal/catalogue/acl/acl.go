// Package acl has the scenarios of permissions and of the control API, and claims
// that others make about them.
package acl

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/waitfor"
	"github.com/unibus/unibus/scenarios/internal/clients/access"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	aclAttempts = 2000
	// shorter than effectShared: a node can be killed right after it has confirmed a change
	aclDownFor = 2 * time.Second
	// Bounds of the 99th percentile from a confirmed change to its effect, in seconds: alone on a
	// machine, and beside other clusters.
	effectAlone  = 0.1
	effectShared = 3.0
)

// Scenario has users try everything at every node, while their permissions change. A model of the rules,
// written independently of the daemon, says what must be allowed.
func Scenario() engine.Scenario {
	return engine.Scenario{
		Name: "acl", Family: "acl", Only: cluster.Membershipd, Seconds: 35,
		Observe: engine.Observe{MinDensity: 0.5}, // slower canaries would pause for much of effectAlone
		Doc: "users try every operation while permissions change and nodes are killed: the cluster allows exactly what " +
			"each user's permissions allow",
		Needs: []cluster.Capability{cluster.CapLifecycle},
		Steps: func(*engine.Plan) []engine.Step {
			users, canaries := &access.Matrix{}, &access.Canaries{}
			steps := []engine.Step{engine.StartAll(), engine.Converge("first start"), tryGrants(users),
				engine.StartLoad(users, canaries), engine.MoreOps(800)}
			for i, on := range []faults.Selector{faults.Leader(traffic.UsersReplicas), faults.Random(1)} {
				name := fmt.Sprintf("kill-%d", i+1)
				steps = append(steps, engine.Inject(name, faults.Kill(), on), engine.Hold("one node down", aclDownFor),
					engine.Heal(name), engine.Converge("after "+name), engine.MoreOps(300))
			}
			return append(steps, waitfor.Traffic(), engine.PauseLoad(), WaitConfirmed(users), engine.Mark("confirmed"),
				engine.Do("every user tries everything at every node", func(ctx context.Context, r *engine.Run) error {
					users.TryAll(ctx)
					return canaries.Drain(ctx, r.Env)
				}), engine.Converge("at the end"))
		},
		Claims: aclClaims,
	}
}

// tryGrants gives the users the grants of applications, unless the build is too old for them.
func tryGrants(users *access.Matrix) engine.Step {
	return engine.Do("ask whether roles take the grants of applications", func(ctx context.Context, r *engine.Run) error {
		ctx, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		err := r.Env.Control(ctx, "roles.put", json.RawMessage(`{"name":"acl-probe","list_streams":true}`), &struct{}{})
		users.Applications = err == nil
		if err != nil && ctx.Err() == nil && !r.FastFailover() { // a refusal by a release before both
			r.NotExamined(fmt.Sprintf("Grants for object stores, services, lists and consumers: the build answers %q.", err))
			return nil
		}
		return engine.ClusterFailed(err)
	})
}

// OverWebsockets is [Scenario] with every user on a websocket.
func OverWebsockets() engine.Scenario {
	s := Scenario()
	s.Name, s.Cluster.Websocket, s.Nightly = "acl-websocket", true, true
	s.Doc = "the same as acl, but every user connects over WebSocket"
	steps := s.Steps
	s.Steps = func(p *engine.Plan) []engine.Step {
		const afterStart = 1
		return slices.Insert(steps(p), afterStart, engine.Do("check that every node has a websocket port", needWebsockets))
	}
	return s
}

// needWebsockets fails on a backend where the users would take the client port.
func needWebsockets(_ context.Context, r *engine.Run) error {
	for _, n := range r.Env.Cluster.Nodes() {
		if n.Endpoints().Websocket == "" {
			return fmt.Errorf("this backend gives %s no websocket port", n.ID())
		}
	}
	return nil
}

func aclClaims(r *engine.Run) []reports.Claim {
	effect := effectShared
	if r.Settings.Env.Clusters == 1 {
		effect = effectAlone
	}
	matrix := check.ACL{Window: engine.Window("confirmed", ""), Actions: check.Actions(),
		Nodes: []string{"n1", "n2", "n3"}, MinCases: aclAttempts / 2, MaxUnsettled: 0.05}
	return []reports.Claim{
		engine.Claim("acl-enforced", "While permissions change and nodes are killed, each node enforces every change that "+
			"it has confirmed: it allows no forbidden operation, and rejects no permitted one.",
			check.ACL{Actions: check.Actions(), MinCases: aclAttempts, MinAllowed: aclAttempts / 10,
				MinRefused: aclAttempts / 2, MinEach: 10, MinUsers: 10, MinChanges: 50, MaxUnsettled: 0.7}),
		engine.Claim("acl-matrix", "Once every node has confirmed every change, each user can do exactly what the user's "+
			"permissions allow, on every node.", matrix),
		engine.Claim("change-in-effect", fmt.Sprintf("A permission change takes effect on every node that confirmed it, "+
			"with a p99 delay below %g s.", effect), check.Effect{Users: []string{access.CanaryPrefix}, MaxP99: effect,
			MinSamples: 60, MinNodes: 3}),
		WrongModel("wrong-model-deny", "in which a role's deny list is ignored", check.CodeWronglyRefused, matrix,
			check.WrongNoDeny),
		WrongModel("wrong-model-rooms", "in which rooms grant no permissions", check.CodeForbidden, matrix,
			check.WrongNoRooms),
		WrongModel("wrong-model-replies", "in which a client may use any reply subject", check.CodeWronglyRefused,
			matrix, check.WrongAnyReply),
		WrongModel("wrong-model-disable", "in which disabled users keep their access", check.CodeWronglyRefused,
			check.ACL{Users: []string{access.CanaryPrefix}}, check.WrongNoDisable),
		engine.Converged(r), engine.FaultsInForce(r),
		engine.EnoughTraffic(check.Preconditions{MinOps: aclAttempts, MinBefore: 300, MinDuring: 100, MinAfter: 300}),
	}
}

// WrongModel is a negative control: the cluster must not follow rules that are wrong in one way.
func WrongModel(id, how, code string, c check.ACL, wrong string) reports.Claim {
	c.Wrong = wrong
	return engine.NegativeControl(id, "The cluster matches a permission model "+how+". (Must fail.)", code, c)
}

// WaitConfirmed waits until every node has confirmed every change of the users.
func WaitConfirmed(users interface {
	WaitConfirmed(ctx context.Context) error
}) engine.Step {
	return engine.Do("wait until every node has confirmed every change", func(ctx context.Context, _ *engine.Run) error {
		return engine.ClusterFailed(users.WaitConfirmed(ctx))
	})
}
