package regress

import (
	"context"
	"errors"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	readFor     = 15 * time.Second
	missingKeys = 5
	appendFor   = 8 * time.Second  // until clients have refused each other's messages
	appendMore  = 12 * time.Second // in which publishing must go on
)

// staleReads: any replica may answer the default read of a key-value bucket.
func staleReads() PublishedBug {
	leader := readScenario("stale-reads-control", history.Get, workload.Mix{Put: 1, Get: 2})
	return PublishedBug{
		ID:         "stale-reads",
		Note:       "documented",
		Signatures: Signatures{{"read-own-writes", []string{check.CodeStaleRead}}},
		Scenario:   readScenario("stale-reads", history.Direct, workload.Mix{Put: 1, Direct: 2}),
		Control:    &leader, ControlNote: "the leader answers reads",
	}
}

func readScenario(name string, read history.Kind, mix workload.Mix) engine.Scenario {
	return engine.Scenario{
		Name: prefix + name, Family: family, Only: cluster.NATSServer, Seconds: 35, Needs: lifecycleOnly,
		Doc: "clients write and read keys, without any fault: each client reads its own acknowledged writes",
		Steps: func(*engine.Plan) []engine.Step {
			clients := &workload.KV{Target: traffic.OrdersBucket, Clients: 8, Keys: 3, Rate: 300, Mix: mix}
			return []engine.Step{
				engine.StartUntilFormed(), engine.Converge("first start"), engine.StartLoad(clients),
				engine.Hold("no fault", readFor), engine.StopLoad(),
			}
		},
		Claims: func(*engine.Run) []reports.Claim {
			return []reports.Claim{
				engine.Claim("read-own-writes",
					"No client reads a value that is older than its own last acknowledged write to that key.",
					check.StaleReads{Target: traffic.OrdersBucket, Kind: string(read), Forbid: true}),
				engine.EnoughTraffic(check.Preconditions{MinOps: 500, Drained: []string{traffic.OrdersBucket}}),
			}
		},
	}
}

// rollup: permissions apply to subjects, and a header can delete all other keys.
func rollup() PublishedBug {
	forbidden := rollupScenario("rollup-control", false)
	return PublishedBug{
		ID:         "rollup",
		Note:       "documented: permissions do not apply to headers",
		Signatures: Signatures{{"kv-durable", []string{check.CodeAckedMissing}}},
		Scenario:   rollupScenario("rollup", true), Control: &forbidden, ControlNote: "a bucket that does not allow roll-ups",
	}
}

// rollupScenario uses a bucket of the clients. On membershipd it uses one of the control plane.
func rollupScenario(name string, allowed bool) engine.Scenario {
	return engine.Scenario{
		Name: prefix + name, Family: family, Seconds: 25, Needs: lifecycleOnly,
		Observe: engine.Observe{MinDensity: 1},
		Doc: "one key is written with the header 'Nats-Rollup: all', and every other key must keep its last " +
			"acknowledged value",
		Steps: func(p *engine.Plan) []engine.Step {
			bucket, key, clients := traffic.SettingsBucket, "load-0", engine.StartLoad(traffic.Control())
			steps := []engine.Step{engine.StartUntilFormed(), engine.Converge("first start")}
			if !p.Server().HasControlAPI() {
				bucket, key, clients = traffic.OrdersBucket, "k0", engine.StartLoad(traffic.KV())
				steps = append(steps, createBucket(3, allowed))
			}
			return append(steps, clients, engine.MoreOps(150), engine.PauseLoad(),
				engine.Do("roll the bucket up through one key", func(ctx context.Context, r *engine.Run) error {
					err := r.Env.RollUp(ctx, bucket, key)
					if errors.Is(err, workload.ErrRefused) {
						r.Note("the roll-up was refused", err.Error())
						return nil
					}
					return engine.ClusterFailed(err)
				}), engine.ReadBack())
		},
		Claims: func(r *engine.Run) []reports.Claim {
			if r.Plan.Server().HasControlAPI() {
				return append(traffic.SettingsClaims(r),
					engine.EnoughTraffic(check.Preconditions{MinOps: 100, Drained: []string{traffic.Settings}}))
			}
			return []reports.Claim{
				traffic.KVDurable(), engine.EnoughTraffic(check.Preconditions{MinOps: 100,
					Drained: []string{traffic.OrdersBucket}}),
			}
		},
	}
}

func createBucket(replicas int, rollup bool) engine.Step {
	return engine.Do("create the bucket", func(ctx context.Context, r *engine.Run) error {
		return r.Env.CreateBucket(ctx, traffic.OrdersBucket, replicas, rollup)
	})
}

// casOnAbsentKey: without replication, a key that does not exist is taken for one that was just
// deleted.
func casOnAbsentKey() PublishedBug {
	return PublishedBug{
		ID:         "5840",
		Signatures: Signatures{{"kv-linearizable", []string{check.CodeNotLinear}}},
		Scenario: engine.Scenario{
			Name: prefix + "5840", Family: family, Only: cluster.NATSServer, Seconds: 25, Needs: lifecycleOnly,
			Observe: engine.Observe{MinDensity: 1},
			Doc:     "keys that do not exist are updated with the revision of another key: every update is refused",
			Steps: func(*engine.Plan) []engine.Step {
				return []engine.Step{
					engine.StartUntilFormed(), engine.Converge("first start"), createBucket(1, true), engine.StartLoad(traffic.KV()),
					engine.MoreOps(150), engine.Do("update keys that do not exist", func(ctx context.Context, r *engine.Run) error {
						return r.Env.UpdateMissing(ctx, traffic.OrdersBucket, missingKeys)
					}), engine.StopLoad(),
				}
			},
			Claims: func(r *engine.Run) []reports.Claim {
				return []reports.Claim{
					traffic.KVLinearizable(r, 50),
					engine.EnoughTraffic(check.Preconditions{MinOps: 100 + missingKeys, Drained: []string{traffic.OrdersBucket}}),
				}
			},
		},
	}
}

// expectedID: every replica checks the expected message id when it applies a message. It takes a
// refusal for a store that cannot be written, and gives the stream up until its server restarts.
func expectedID() PublishedBug {
	bySequence := appendScenario("expected-id-control", 0)
	return PublishedBug{
		ID:         "expected-id",
		Signatures: Signatures{{"appends-go-on", []string{check.CodeUnavailable}}},
		Scenario:   appendScenario("expected-id", 1), Control: &bySequence,
		ControlNote: "Nats-Expected-Last-Sequence instead",
	}
}

func appendScenario(name string, byID float64) engine.Scenario {
	return engine.Scenario{
		Name: prefix + name, Family: family, Only: cluster.NATSServer, Seconds: 40, Needs: lifecycleOnly,
		Doc: "clients publish with an expected last message ID or sequence, without any fault: " +
			"publishes keep succeeding after some are rejected",
		Steps: func(*engine.Plan) []engine.Step {
			clients := &workload.Appends{Target: traffic.LedgerStream, Rate: 10, ByID: byID}
			return []engine.Step{
				engine.StartUntilFormed(), engine.Converge("first start"), engine.StartLoad(clients),
				engine.Hold("no fault", appendFor),
				engine.Mark("later"), engine.Hold("no fault", appendMore), engine.Mark("later-end"), engine.PauseLoad(),
				engine.ReadBack(),
			}
		},
		Claims: func(*engine.Run) []reports.Claim {
			return []reports.Claim{
				engine.Claim("appends-go-on",
					"Publishes with an expected last message ID or sequence keep succeeding until the end of the run.",
					check.Availability{Window: engine.Window("later", "later-end"), Kinds: []string{"append"},
						Targets: []string{traffic.LedgerStream}, MinOK: 10}),
				engine.EnoughTraffic(check.Preconditions{MinOps: 30}),
			}
		},
	}
}
