package daemon

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	seedPrefix  = "seed-"
	seedTimeout = time.Minute
	importTime  = 6 * time.Second // enough for a second import
)

// seedAdmins are in the seed file. The first one disables the second.
var seedAdmins = []string{"first-admin", "second-admin"}

// SeedImport gives every node the same seed file at every start.
func SeedImport() engine.Scenario {
	return engine.Scenario{
		Name: "seed-import", Family: "seed-import", Only: cluster.Membershipd, Seconds: 35,
		Cluster: engine.Cluster{FirstAdmins: seedAdmins},
		Observe: engine.Observe{HealthHz: engine.ChartHz},
		Doc: "nodes restart with the same seed file of initial administrators, after one administrator was disabled: " +
			"the file is imported only once",
		Needs: []cluster.Capability{cluster.CapLifecycle},
		Steps: func(*engine.Plan) []engine.Step {
			known := knownUsers{}
			return []engine.Step{
				engine.StartAll(), engine.Converge("first start"), engine.StartLoad(traffic.Control()),
				engine.MoreOps(traffic.OpsBetween),
				known.compare("imported"),
				engine.Do("disable an administrator of the seed file", func(ctx context.Context, r *engine.Run) error {
					ctx, cancel := context.WithTimeout(ctx, seedTimeout)
					defer cancel()
					if err := r.Env.Control(ctx, "users.disable", map[string]string{"name": seedAdmins[1]}, &struct{}{}); err != nil {
						return engine.ClusterFailed(err)
					}
					return known.update(ctx, r)
				}),
				engine.Inject("kill", faults.Kill(), faults.Random(1)), engine.Hold("one node down", 3*time.Second),
				engine.MoreOps(traffic.OpsBetween), // an election can hold up all clients for those seconds
				engine.Heal("kill"), engine.Converge("after the kill"), engine.Hold("time for a second import", importTime),
				known.compare("after-a-kill"), engine.StopAll(syscall.SIGTERM), engine.StartAll(),
				engine.Converge("after a stop of all nodes"), engine.Hold("time for a second import", importTime),
				known.compare("after-a-stop"), engine.MoreOps(traffic.OpsBetween), engine.StopLoad(), engine.Converge("at the end"),
			}
		},
		Claims: func(r *engine.Run) []reports.Claim {
			cs := []reports.Claim{
				engine.Claim("imported", "The administrators in the seed file exist, with their keys and the admin role.",
					check.Measured{Names: []string{seedPrefix + "imported"}, Min: len(seedAdmins),
						Same: [][2]string{{"key", "key_wanted"}, {"role", "role_wanted"}}}),
				engine.Claim("imported-once", "Later starts with the same seed file do not change the administrators' records.",
					check.Measured{Names: []string{seedPrefix + "after"}, Min: 2 * len(seedAdmins),
						Same: [][2]string{{"key", "key_wanted"}, {"revision", "revision_wanted"}, {"disabled", "disabled_wanted"}}}),
				engine.Converged(r), engine.FaultsInForce(r), engine.ReplicasAgree(traffic.UsersReplicas, traffic.SettingsReplicas),
				engine.EnoughTraffic(check.Preconditions{MinOps: 100, MinDuring: 5, MinAfter: 10,
					Drained: []string{traffic.Settings}}),
			}
			return append(cs, traffic.SettingsClaims(r)...)
		},
	}
}

// userState is a user, as the control API reports it.
type userState struct {
	Key      string `json:"nkey"`
	Role     string `json:"role"`
	Disabled bool   `json:"disabled"`
	Revision uint64 `json:"revision"`
}

func showUser(ctx context.Context, r *engine.Run, name string) (u userState, err error) {
	return u, engine.ClusterFailed(r.Env.Control(ctx, "users.show", map[string]string{"name": name}, &u))
}

// knownUsers are the records of the administrators as they should be.
type knownUsers map[string]userState

func (k knownUsers) update(ctx context.Context, r *engine.Run) error {
	for _, name := range seedAdmins {
		u, err := showUser(ctx, r, name)
		if err != nil {
			return err
		}
		k[name] = u
	}
	return nil
}

// compare measures the records beside what is known of them.
func (k knownUsers) compare(when string) engine.Step {
	return engine.Do("read the administrators of the seed file: "+when, func(ctx context.Context, r *engine.Run) error {
		ctx, cancel := context.WithTimeout(ctx, seedTimeout)
		defer cancel()
		if len(k) == 0 {
			if err := k.update(ctx, r); err != nil {
				return err
			}
		}
		for _, name := range seedAdmins {
			is, err := showUser(ctx, r, name)
			if err != nil {
				return err
			}
			was := k[name]
			r.Measure(seedPrefix+when+"-"+name, "", map[string]any{
				"key": is.Key, "key_wanted": r.AdminKeys[name], "role": is.Role, "role_wanted": "admin",
				"revision": fmt.Sprint(is.Revision), "revision_wanted": fmt.Sprint(was.Revision),
				"disabled": fmt.Sprint(is.Disabled), "disabled_wanted": fmt.Sprint(was.Disabled),
			})
		}
		return nil
	})
}
