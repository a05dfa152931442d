package regress

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	quickPause = 300 * time.Millisecond // between two kills; all of them take less time than an election

	divergeRounds = 4

	casFor     = 20 * time.Second
	casClients = 8
	casKeys    = 5
	casRate    = 100

	// orphansAfter is enough for nats-server to delete orphaned streams. It looks for them some ten
	// seconds after an election.
	orphansAfter = 16 * time.Second
)

var (
	streamLost    = []string{check.CodeStreamGone, check.CodeStreamReset}
	lifecycleOnly = []cluster.Capability{cluster.CapLifecycle}
)

// streamVanishes: the snapshot and the log of the meta group disagree after all nodes died at once.
func streamVanishes() PublishedBug {
	return PublishedBug{
		ID:         "6888",
		Seeds:      3,
		Signatures: Signatures{{"stream-kept", []string{check.CodeStreamGone}}},
		Scenario: engine.Scenario{
			Name: prefix + "6888", Family: family, Only: cluster.NATSServer, Seconds: 30, Needs: lifecycleOnly,
			Doc: "all nodes are killed at once under load and started in a random order: the stream still exists",
			Steps: func(p *engine.Plan) []engine.Step {
				random := func(d time.Duration) time.Duration { return time.Duration(p.Rand.Int64N(int64(d))) }
				order := p.ShuffledNodes()
				steps := []engine.Step{
					engine.StartUntilFormed(), engine.Converge("first start"), engine.StartLoad(traffic.Orders()), engine.Mark("kill"),
					engine.Hold("under load", 2*time.Second+random(6*time.Second)),
					engine.Inspect(engine.Before, traffic.OrdersStream), engine.StopAll(syscall.SIGKILL),
				}
				for _, id := range order {
					steps = append(steps, engine.Start(0, id), engine.Hold("between two starts", random(2*time.Second)))
				}
				return append(steps, engine.Mark("kill-end"), engine.WaitHealthy(),
					engine.Inspect(engine.After, traffic.OrdersStream), engine.StopLoad())
			},
			Claims: func(*engine.Run) []reports.Claim {
				return []reports.Claim{
					engine.StreamKept(traffic.OrdersStream), traffic.StreamIntact(30),
					engine.EnoughTraffic(check.Preconditions{MinOps: 60, Marks: []string{"kill", "kill-end"}, Drained: ordersRead}),
				}
			},
		},
	}
}

// casNotSerialized: the leader compares the expected revision with what it has stored, not with
// what it has proposed.
func casNotSerialized() PublishedBug {
	return PublishedBug{
		ID:         "4320",
		Signatures: Signatures{{"cas-serialized", []string{check.CodeCASViolation}}},
		Scenario: engine.Scenario{
			Name: prefix + "4320", Family: family, Only: cluster.NATSServer, Seconds: 40, Needs: lifecycleOnly,
			Doc: "eight clients run compare-and-set on five keys, without any fault: at most one update succeeds per revision",
			Steps: func(*engine.Plan) []engine.Step {
				return []engine.Step{
					engine.StartUntilFormed(), engine.Converge("first start"), engine.StartLoad(compareAndSet()),
					engine.Hold("no fault", casFor), engine.StopLoad(),
				}
			},
			Claims: func(*engine.Run) []reports.Claim {
				return []reports.Claim{
					casSerialized(200),
					engine.EnoughTraffic(check.Preconditions{MinOps: 500, Drained: []string{traffic.OrdersBucket}}),
				}
			},
		},
	}
}

func compareAndSet() *workload.KV {
	return &workload.KV{Target: traffic.OrdersBucket, Clients: casClients, Keys: casKeys, Rate: casRate,
		Mix: workload.Mix{Create: 1, Update: 20}}
}

func casSerialized(minAcked int) reports.Claim {
	return engine.Claim("cas-serialized", "No two updates of a key succeeded with the same expected revision.",
		check.CASSerialized{Target: traffic.OrdersBucket, MinAcked: minAcked})
}

// streamForgotten: a node that has just started becomes the meta leader. It sends its state to the
// others before it has applied its log.
func streamForgotten() PublishedBug {
	return PublishedBug{
		ID:         "forgotten",
		Seeds:      3,
		Signatures: Signatures{{"stream-kept", streamLost}},
		Scenario:   forgottenScenario(),
	}
}

func forgottenScenario() engine.Scenario {
	return engine.Scenario{
		Name: prefix + "forgotten", Family: family, Only: cluster.NATSServer, Seconds: 40, Needs: lifecycleOnly,
		Doc: "the meta leader is killed, then each node in turn before a new leader is elected: the stream still exists",
		Steps: func(p *engine.Plan) []engine.Step {
			orders := traffic.Orders()
			orders.Publishers = 8
			steps := []engine.Step{
				engine.StartUntilFormed(), engine.Converge("first start"), engine.StartLoad(orders), engine.MoreOps(50),
				engine.Inspect(engine.Before, traffic.OrdersStream), engine.Mark("kills"),
			}
			victims := []faults.Selector{faults.Leader(faults.MetaGroup)}
			for _, id := range p.ShuffledNodes() {
				victims = append(victims, faults.Nodes(id))
			}
			for i, on := range victims {
				kill := fmt.Sprintf("kill-%d", i+1)
				steps = append(steps, engine.Inject(kill, faults.Kill(), on), engine.Heal(kill),
					engine.Hold("not waiting for health", quickPause))
			}
			return append(steps, engine.Mark("kills-end"), engine.WaitHealthy(),
				engine.Inspect(engine.After, traffic.OrdersStream), engine.StopLoad())
		},
		Claims: func(r *engine.Run) []reports.Claim {
			return []reports.Claim{
				engine.StreamKept(traffic.OrdersStream), engine.FaultsInForce(r),
				engine.EnoughTraffic(check.Preconditions{MinOps: 200, Marks: []string{"kills", "kills-end"}}),
			}
		},
	}
}

// replicasDiverge: a node that replays its log forgets how many updates it had refused. So it applies
// its last entries again. It refuses an update the second time, but stores a put twice.
// 2.10.25 takes a snapshot after each refusal, which makes it rare. Since 2.12 only the leader
// refuses updates, before they reach the log.
func replicasDiverge() PublishedBug {
	return PublishedBug{
		ID:    "5644",
		Seeds: 3,
		Signatures: Signatures{
			{"replicas-agree", []string{check.CodeReplicasDiffer, check.CodeReplicaMissing}},
			{"cas-serialized", []string{check.CodeCASViolation}},
			{"kv-durable", []string{check.CodeAckedMissing, check.CodeWrongValue}},
		},
		Scenario: engine.Scenario{
			Name: prefix + "5644", Family: family, Only: cluster.NATSServer, Seconds: 45, Needs: lifecycleOnly,
			Observe: engine.Observe{MinDensity: 1},
			Doc:     "the bucket's leader is killed during puts and conflicting updates: the replicas become identical",
			Steps: func(*engine.Plan) []engine.Step {
				writers := compareAndSet()
				writers.Mix.Put = writers.Mix.Update
				steps := []engine.Step{
					engine.StartUntilFormed(), engine.Converge("first start"), engine.StartLoad(writers), engine.MoreOps(50),
					engine.Inspect(engine.Before, traffic.BucketStream), engine.Mark("kills"),
				}
				steps = append(steps, untilDiverged(divergeRounds, divergeRound)...)
				return append(steps, engine.Mark("kills-end"), engine.Inspect(engine.After, traffic.BucketStream),
					engine.ResumeLoad(), engine.StopLoad(), engine.Settle("at the end", 5*time.Second))
			},
			Claims: func(*engine.Run) []reports.Claim {
				return []reports.Claim{
					engine.ReplicasAgree(traffic.BucketReplicas), casSerialized(50), traffic.KVDurable(),
					engine.StreamKept(traffic.BucketStream),
					roundInForce(1),
					engine.EnoughTraffic(check.Preconditions{MinOps: 300, Marks: []string{"kills", "kills-end"}}),
				}
			},
		},
	}
}

func divergeRound(round int) []engine.Step {
	kill := fmt.Sprintf("kill-%d", round)
	return []engine.Step{
		engine.ResumeLoad(), engine.MoreOps(500), engine.PauseLoad(),
		engine.Inject(kill, faults.Kill(), faults.Leader(traffic.BucketReplicas)), engine.Heal(kill), engine.WaitHealthy(),
	}
}

// editedStream: a server that replays the meta group's log forgets that a stream was added once it
// reads that it was changed.
func editedStream() PublishedBug {
	unedited := editScenario("edited-control", 0)
	return PublishedBug{
		ID:         "edited",
		Seeds:      3,
		Signatures: Signatures{{"stream-kept", streamLost}, {"replicas-agree", []string{check.CodeReplicaMissing}}},
		Scenario:   editScenario("edited", 3),
		Control:    &unedited, ControlNote: "the stream is not edited",
	}
}

func editScenario(name string, edits int) engine.Scenario {
	return engine.Scenario{
		Name: prefix + name, Family: family, Only: cluster.NATSServer, Seconds: 50, Needs: lifecycleOnly,
		Doc: "a new stream's description is changed, then all nodes are killed and started again: the stream still exists",
		Steps: func(*engine.Plan) []engine.Step {
			steps := []engine.Step{
				engine.StartUntilFormed(), engine.Converge("first start"), engine.StartLoad(traffic.Orders()), engine.MoreOps(100),
			}
			if edits > 0 {
				steps = append(steps, engine.Do("edit the stream", func(ctx context.Context, r *engine.Run) error {
					return r.Env.EditStream(ctx, traffic.OrdersStream, edits)
				}))
			}
			return append(steps, engine.Inspect(engine.Before, traffic.OrdersStream), engine.Mark("kill"), engine.PauseLoad(),
				engine.StopAll(syscall.SIGKILL), engine.StartAll(), engine.Mark("kill-end"), engine.WaitHealthy(),
				engine.Hold("orphaned streams are deleted", orphansAfter), engine.Inspect(engine.After, traffic.OrdersStream),
				engine.ReadBack())
		},
		Claims: func(*engine.Run) []reports.Claim {
			return []reports.Claim{
				engine.StreamKept(traffic.OrdersStream), replicasIdentical(traffic.OrdersReplicas), traffic.StreamIntact(50),
				engine.EnoughTraffic(check.Preconditions{MinOps: 80, Marks: []string{"kill", "kill-end"}, Drained: ordersRead}),
			}
		},
	}
}

// scaledUnderLoad: a server that syncs always expects the last messages before the change in the Raft
// log, which has a snapshot in their place.
func scaledUnderLoad() PublishedBug {
	quiet := scaleScenario("scaled-control", false)
	return PublishedBug{
		ID:         "scaled",
		Seeds:      3,
		Signatures: Signatures{{"converged", []string{check.CodeNotConverged}}, ackedLost},
		Scenario:   scaleScenario("scaled", true),
		Control:    &quiet, ControlNote: "no client publishes while the replicas change",
	}
}

func scaleScenario(name string, underLoad bool) engine.Scenario {
	return engine.Scenario{
		Name: prefix + name, Family: family, Seconds: 50, Needs: lifecycleOnly,
		Observe: engine.Observe{MinDensity: 1},
		Doc:     "a stream is scaled from R1 to R3, and all nodes are killed: no acknowledged message is lost",
		Steps: func(*engine.Plan) []engine.Step {
			orders := traffic.Orders()
			orders.Replicas, orders.Publishers = 1, 16 // a message must come during the change
			steps := []engine.Step{
				engine.StartUntilFormed(), engine.Converge("first start"), engine.StartLoad(orders), engine.MoreOps(100),
			}
			change := engine.Do("change "+traffic.OrdersStream+" from R1 to R3", func(ctx context.Context, r *engine.Run) error {
				return r.Env.SetReplicas(ctx, traffic.OrdersStream, 3)
			}).As(engine.StepSpec{Verb: verb.Scale, Target: faults.Target{Stream: traffic.OrdersStream}}.
				WithArgs(verb.Scaling{From: 1, To: 3}))
			if underLoad {
				steps = append(steps, change)
			} else {
				steps = append(steps, engine.PauseLoad(), change, engine.ResumeLoad())
			}
			return append(steps, engine.Mark("kill"), engine.StopAll(syscall.SIGKILL), engine.StartAll(),
				engine.Mark("kill-end"), engine.Converge("after the kill"), engine.StopLoad())
		},
		Claims: func(r *engine.Run) []reports.Claim {
			return []reports.Claim{
				engine.Converged(r), traffic.StreamIntact(50),
				engine.EnoughTraffic(check.Preconditions{MinOps: 80, Marks: []string{"kill", "kill-end"}, Drained: ordersRead}),
			}
		},
	}
}
