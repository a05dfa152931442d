// Package daemon has the scenarios about membershipd's users, logins and limits on clients.
package daemon

import (
	"context"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/internal/catalogue/acl"
	"github.com/unibus/unibus/scenarios/internal/catalogue/waitfor"
	"github.com/unibus/unibus/scenarios/internal/clients/access"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	addNoQuorumFor = 10 * time.Second
	addSilence     = 5.0 // seconds until an error without a quorum
	// addInFlight lets the remaining node notice that its peers are gone. A request that it forwards
	// before that gets no answer.
	addInFlight = time.Second
	addReadTime = 3 * time.Minute
)

// UserAdds add users from many clients while faults hit the bucket of users.
func UserAdds() []engine.Scenario {
	leader := faults.Leader(traffic.UsersReplicas)
	power := userAdd("user-add-power", "all nodes lose power and unsynced data",
		[]cluster.Capability{cluster.CapPowerFail}, catalogue.PowerOffFor,
		catalogue.Phase("all-lost", faults.PowerFailure(cluster.PowerLoss{Seed: 1, KeepPercent: catalogue.KeepNoPages}),
			faults.All()),
		catalogue.Phase("half-lost", faults.PowerFailure(cluster.PowerLoss{Seed: 2, KeepPercent: catalogue.KeepHalfOfPages}),
			faults.All()))
	power.Nightly, power.Cluster.PowerFS, power.Cluster.Sync = true, true, "always"
	return []engine.Scenario{
		power,
		userAdd("user-add", "nodes are killed", nil, 3*time.Second,
			catalogue.Phase("kill-leader", faults.Kill(), leader), catalogue.Phase("kill-any", faults.Kill(), faults.Random(1))),
		userAdd("user-add-partition", "nodes are partitioned with clients on both sides",
			[]cluster.Capability{cluster.CapPartition}, 8*time.Second,
			catalogue.Phase("isolate-leader", faults.Isolate(), leader),
			catalogue.Phase("isolate-any", faults.Isolate(), faults.Random(1))),
	}
}

func userAdd(name, what string, needs []cluster.Capability, d time.Duration,
	phases ...catalogue.FaultPhase) engine.Scenario {
	return engine.Scenario{
		Name: name, Family: "user-add", Only: cluster.Membershipd, Seconds: 45,
		Observe: engine.Observe{HealthHz: engine.ChartHz},
		Doc: "clients add the same users through all nodes while " + what +
			", and then without a quorum: each confirmed user exists once, has one key, and can log in on every node",
		Needs: append([]cluster.Capability{cluster.CapLifecycle}, needs...),
		Steps: func(*engine.Plan) []engine.Step {
			adders := &access.Adders{}
			steps := []engine.Step{engine.StartAll(), engine.Converge("first start"), engine.StartLoad(adders),
				engine.MoreOps(60)}
			for _, p := range phases {
				steps = append(steps, engine.Inject(p.Name, p.Fault, p.On), engine.Hold("users are added", d),
					engine.Heal(p.Name), engine.Converge("after "+p.Name), engine.MoreOps(30))
			}
			return append(steps,
				engine.Inject("quorum-lost", faults.Kill(), faults.Majority()), engine.Hold("requests in flight end", addInFlight),
				engine.Mark("lost"), engine.Hold("users are added without a quorum", addNoQuorumFor), engine.Mark("back"),
				engine.Heal("quorum-lost"), engine.Converge("with a quorum again"), engine.MoreOps(30),
				waitfor.Evidence("logins"), waitfor.Traffic(), engine.PauseLoad(),
				engine.Do("add the same users at all nodes at once", func(ctx context.Context, _ *engine.Run) error {
					return adders.Race(ctx)
				}),
				engine.Do("read the list of users", func(ctx context.Context, r *engine.Run) error {
					ctx, cancel := context.WithTimeout(ctx, addReadTime)
					defer cancel()
					return engine.ClusterFailed(adders.Drain(ctx, r.Env))
				}),
				engine.Mark("logins"),
				engine.Do("log in with every key at every node", func(ctx context.Context, r *engine.Run) error {
					return adders.Logins(ctx, r.Env)
				}),
				engine.Converge("at the end"))
		},
		Claims: userAddClaims,
	}
}

func userAddClaims(r *engine.Run) []reports.Claim {
	adds, users := []string{string(history.Create)}, []string{check.TargetUsers}
	return []reports.Claim{
		engine.Claim("users-intact", "Every confirmed user exists with exactly one key, and can log in on every node. "+
			"Adding the user again changes nothing, and no other key is accepted.",
			check.Users{Prefix: access.AddPrefix, Logins: engine.Window("logins", ""), Nodes: []string{"n1", "n2", "n3"},
				MinConfirmed: 20, MinConflicts: 10, MinAgain: 20}),
		engine.Claim("no-ack-without-quorum",
			"Without a quorum, no new request creates a user, and each request gets an error within 5 s.",
			check.NoAck{Window: engine.Window("lost", "back"), Kinds: adds, Targets: users, MinAttempts: 10,
				MaxSilenceSeconds: addSilence, UnchangedAllowed: true}),
		engine.Claim("adds-return", "Users can be added again when the quorum is back.",
			check.Availability{Window: engine.Window("back", "logins"), Kinds: adds, Targets: users, MinOK: 10,
				WithinSeconds: catalogue.MaxWriteRecovery.Seconds()}),
		acl.WrongModel("wrong-model-no-access", "in which no user has access", check.CodeForbidden,
			check.ACL{Users: []string{access.AddPrefix}, Window: engine.Window("logins", "")}, check.WrongNoLogins),
		engine.ReplicasAgree(traffic.UsersReplicas), engine.Converged(r), engine.FaultsInForce(r),
		engine.EnoughTraffic(check.Preconditions{MinOps: 150, MinBefore: 30, MinDuring: 20, MinAfter: 20, Targets: users,
			Drained: users}),
	}
}
