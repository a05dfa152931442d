package load

import (
	"context"
	"path"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/clients/access"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// This file defines the workloads that test membershipd's access control: its users, roles and rooms. They have no
// options.
//
// A [Definition] builds a [Load]: test clients, here from package access, and claims, which are statements that a
// checker decides from the run's history. A Load may add steps to the run, which has this order:
//
//	clients start, faults, AfterFaults, clients stop and read the final state back, AfterReadBack
//
// A definition's Features list what the workload tests, each with the checkers that can verify it.

// defineAccess completes the definition of a workload that needs membershipd's control API.
func defineAccess(d Definition, build func(b *specBuilder) Load) Definition {
	d.supportsServer = cluster.Server.HasControlAPI
	return define(d, noOptions{}, func(_ noOptions, b *specBuilder) (Load, error) { return build(b), nil })
}

// Admins returns the administrators that the seed-file workload needs in membershipd's seed file.
func Admins() []string { return []string{"first-admin", "second-admin"} }

func seedFile() Definition {
	return defineAccess(Definition{
		Name: "seed-file", Doc: "disables an administrator from the seed file; restarting a node does not re-enable it",
	}, func(b *specBuilder) Load {
		w := &access.Seeded{Admin: Admins()[1]}
		return Load{Clients: clients(w), Admins: Admins(), claims: b.readBackClaim("admin-stays-disabled",
			"An administrator from the seed file who was disabled stays disabled.",
			check.Measured{Names: []string{w.Name()}, Bounds: []check.Bound{check.AtMost("enabled", 0)}})}
	})
}

// PermissionsClaim returns the claim that nodes enforce the permissions of the users whose names begin with
// prefix.
func PermissionsClaim(id, prefix string) reports.Claim {
	// MaxUnsettled is the share of attempts that may be undecidable because a change was in flight. 1 allows any.
	return engine.Claim(id, "Each node enforces every permission change that it has confirmed: it allows no forbidden "+
		"operation, and rejects no permitted one.", check.ACL{Users: []string{prefix}, MaxUnsettled: 1})
}

// ChurnClaims returns the claims that the changes made by [access.Churn] are enforced and audited.
func ChurnClaims() []reports.Claim {
	claims := []reports.Claim{PermissionsClaim("changes-enforced", access.ChurnPrefix)}
	for _, target := range []string{check.TargetUsers, check.TargetRoles, check.TargetRooms, check.TargetMembers} {
		kind := path.Base(target) // such as "users"
		claims = append(claims, engine.Claim(kind+"-audited", "The audit trail records every confirmed change to the "+kind+
			" exactly once, with its author.", check.Audited{Target: target}))
	}
	return claims
}

func permissions() Definition {
	return defineAccess(Definition{
		Name: "permissions", Doc: "changes users, roles and rooms; each change is enforced on every node, and audited",
		Features: []Feature{{Name: "users and permissions of membershipd",
			Checkers: []check.Checker{check.ACL{}, check.Effect{}}, Target: func(w workload.Workload) string {
				switch w.(type) {
				case *access.Matrix, *access.Canaries, *access.Churn:
					return w.Name()
				}
				return ""
			}}},
	}, func(*specBuilder) Load {
		return Load{Clients: clients(&access.Churn{}), claims: fixedClaims(ChurnClaims()...)}
	})
}

func accessMatrix() Definition {
	return defineAccess(Definition{
		Name: "acl-matrix", Traits: Optional,
		Doc: "tries every operation as users with random roles; nodes allow exactly what the permissions allow",
	}, func(*specBuilder) Load {
		return Load{Clients: clients(&access.Matrix{}),
			claims: fixedClaims(PermissionsClaim("matrix-enforced", access.MatrixPrefix))}
	})
}

// APILinearizableClaim returns the claim that the control API calls made by [access.Calls] are
// linearizable.
func APILinearizableClaim() reports.Claim {
	return engine.Claim("api-linearizable", "Control API calls for users, roles and rooms are linearizable: the "+
		"responses match a model of the API.", check.ControlAPI{})
}

func controlAPI() Definition {
	return defineAccess(Definition{
		Name: "control-api", Doc: "calls every API method for users, roles and rooms; the responses match a model",
		Features: []Feature{feature("control API of membershipd", func(*access.Calls) string { return check.TargetAPI },
			check.ControlAPI{})},
	}, func(*specBuilder) Load {
		// WriteTarget names the target that must accept writes again after the faults.
		return Load{Clients: clients(&access.Calls{}), WriteTarget: check.TargetAPI,
			claims: fixedClaims(APILinearizableClaim())}
	})
}

func logins() Definition {
	return defineAccess(Definition{
		Name: "logins", Doc: "disables users and replaces keys after the faults; only users with access can log in",
	}, func(*specBuilder) Load {
		w := &access.Logins{Users: 3}
		change := engine.Do("change users", func(ctx context.Context, _ *engine.Run) error {
			return engine.ClusterFailed(w.Change(ctx))
		})
		logIn := engine.Do("log in at every node", func(ctx context.Context, r *engine.Run) error {
			return w.At(ctx, cluster.IDs(r.Cluster)...)
		})
		return Load{Clients: clients(w), AfterFaults: []engine.Step{change}, WhileOneNodeUp: w.At,
			AfterReadBack: []engine.Step{logIn},
			claims:        fixedClaims(PermissionsClaim("logins-enforced", access.LoginPrefix))}
	})
}

func users() Definition {
	const mark = "logins" // names the moment in the history from which the checker looks at logins
	return defineAccess(Definition{
		Name: "users", Doc: "adds the same users on all nodes; each confirmed user has one key, and can log in",
	}, func(*specBuilder) Load {
		w := &access.Adders{}
		logIn := engine.Do("log in with every key at every node", func(ctx context.Context, r *engine.Run) error {
			return w.Logins(ctx, r.Env)
		})
		return Load{Clients: clients(w), WriteTarget: check.TargetUsers, ComparedStreams: []string{traffic.UsersReplicas},
			AfterReadBack: []engine.Step{engine.Mark(mark), logIn},
			claims: func(r *engine.Run) []reports.Claim {
				return []reports.Claim{engine.Claim("users-intact", "Every user whose creation was confirmed exists with exactly "+
					"one key, and can log in with it. No other key can log in.",
					check.Users{Prefix: access.AddPrefix, Logins: engine.Window(mark, ""),
						Nodes: members(r)[:1]})} // only the first node must have seen a login of every user
			}}
	})
}
