package daemon

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/internal/catalogue/acl"
	"github.com/unibus/unibus/scenarios/internal/clients/access"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	aloneFor  = 6 * time.Second
	minLogins = 15 // allowed, and as many refused, in each round
)

// AuthColdStart stops the cluster right after users were changed, and starts one node alone.
func AuthColdStart() engine.Scenario {
	var alone []cluster.NodeID // in the order of the rounds
	return engine.Scenario{
		Name: "auth-cold-start", Family: "auth-cold-start", Only: cluster.Membershipd, Seconds: 40,
		Doc: "users log in after a cold start, even on a node without a quorum: " +
			"valid users are accepted, and disabled users, replaced keys and unknown keys are rejected",
		Needs: []cluster.Capability{cluster.CapLifecycle},
		Steps: func(p *engine.Plan) []engine.Step {
			alone = p.ShuffledNodes()
			users, all := &access.Logins{}, p.Nodes()
			steps := []engine.Step{engine.StartAll(), engine.Converge("first start"), engine.StartLoad(users),
				logIn(users, all...)}
			for i, sig := range []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM, syscall.SIGKILL} {
				id, mark := alone[i], aloneMark(i)
				steps = append(steps,
					engine.Do("change users", func(ctx context.Context, _ *engine.Run) error {
						return engine.ClusterFailed(users.Change(ctx))
					}),
					engine.StopAll(sig), engine.Mark(mark), engine.Start(0, id), logIn(users, id), engine.Hold("alone", aloneFor),
					logIn(users, id), engine.Mark(mark+"-end"), engine.Start(0, p.Others(id)...), logIn(users, all...),
					engine.Converge(fmt.Sprintf("after %s was alone", id)), logIn(users, all...))
			}
			return append(steps, acl.WaitConfirmed(users), engine.Mark("confirmed"), logIn(users, all...), engine.PauseLoad(),
				engine.Converge("at the end"))
		},
		Claims: func(r *engine.Run) []reports.Claim {
			var cs []reports.Claim
			for i, id := range alone {
				cs = append(cs, aloneClaims(aloneMark(i), string(id))...)
			}
			confirmed := check.ACL{Window: engine.Window("confirmed", ""), Actions: access.LoginActions(),
				Nodes: []string{"n1", "n2", "n3"}, MinCases: 2 * minLogins, MaxUnsettled: 0.05}
			return append(cs,
				engine.Claim("all-logins",
					"On every node, with or without a quorum, users can log in if and only if they have access.",
					check.ACL{Actions: access.LoginActions(), MinCases: 300, MinAllowed: 150, MinRefused: 100, MinUsers: 15,
						MinChanges: 20, MaxUnsettled: 0.9}),
				engine.Claim("logins-at-the-end", "Once every node has confirmed every change, all nodes accept the same users.",
					confirmed),
				acl.WrongModel("wrong-model-disable", "in which disabled users keep their access", check.CodeWronglyRefused,
					confirmed,
					check.WrongNoDisable),
				acl.WrongModel("wrong-model-no-access", "in which no user has access", check.CodeForbidden, confirmed,
					check.WrongNoLogins),
				engine.Converged(r), engine.EnoughTraffic(check.Preconditions{MinOps: 300}))
		},
	}
}

func aloneMark(round int) string { return fmt.Sprintf("alone-%d", round+1) }

func aloneClaims(mark, node string) []reports.Claim {
	w := engine.Window(mark, mark+"-end")
	return []reports.Claim{
		engine.Claim(mark+"-logins", node+" accepts the users who have access, and no others, while it has no quorum.",
			check.ACL{Window: w, Nodes: []string{node}, Actions: access.LoginActions(), MinAllowed: minLogins,
				MinRefused: minLogins, MaxUnsettled: 0.9}),
		catalogue.NeverReady(mark+"-not-ready", node+" does not report ready while it has no quorum.",
			check.HealthCheck{Nodes: []string{node}, Window: w, ReasonContains: catalogue.NoQuorumReasons}),
	}
}

// logIn has all users try to log in at these nodes.
func logIn(users *access.Logins, ids ...cluster.NodeID) engine.Step {
	return engine.Do("log in at "+engine.JoinIDs(ids), func(ctx context.Context, _ *engine.Run) error {
		return users.At(ctx, ids...)
	})
}
