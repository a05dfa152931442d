package regress

import (
	"syscall"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	startSequence = 1000
	isolatedFor   = 12 * time.Second // nats-server notices a lost quorum after 10 s
	behindTimeout = 45 * time.Second // for a replica to catch up under load
	repetitions   = 10 * time.Second // in which clients publish jobs again that they published before
)

// firstSequence: a restarted node takes the first sequence of a stream for an order to purge.
func firstSequence() PublishedBug {
	return PublishedBug{
		ID:         "6753",
		Signatures: Signatures{ackedLost, {"stream-kept", []string{check.CodeStreamReset}}},
		Scenario: engine.Scenario{
			Name: prefix + "6753", Family: family, Only: cluster.NATSServer, Seconds: 30, Needs: lifecycleOnly,
			Doc: "all nodes are stopped cleanly and started again: a stream that begins at sequence 1000 keeps its messages",
			Steps: func(*engine.Plan) []engine.Step {
				orders := traffic.Orders()
				orders.FirstSeq = startSequence
				return []engine.Step{
					engine.StartUntilFormed(), engine.Converge("first start"), engine.StartLoad(orders), engine.MoreOps(150),
					engine.Inspect(engine.Before, traffic.OrdersStream), engine.PauseLoad(), engine.Mark("restart"),
					engine.StopAll(syscall.SIGTERM), engine.StartUntilFormed(), engine.Mark("restart-end"), engine.WaitHealthy(),
					engine.Settle("with all nodes", settleTimeout), engine.Inspect(engine.After, traffic.OrdersStream),
					engine.ReadBack(),
				}
			},
			Claims: func(*engine.Run) []reports.Claim {
				return []reports.Claim{
					engine.Claim("stream-intact",
						"No acknowledged message is lost, and the stream still starts at its configured first sequence.",
						check.StreamAccounting{Target: traffic.OrdersStream, MinAcked: 100, First: startSequence}),
					engine.StreamKept(traffic.OrdersStream),
					engine.EnoughTraffic(check.Preconditions{MinOps: 100, Marks: []string{"restart", "restart-end"},
						Drained: ordersRead}),
				}
			},
		},
	}
}

// idsForgotten: a node that starts knows only the ids of messages that are still in the stream.
func idsForgotten() PublishedBug {
	always := idsScenario("3272-control", "")
	return PublishedBug{
		ID:         "3272",
		Note:       intervalNote,
		Signatures: Signatures{{"work-queue", []string{check.CodeAcceptedAgain}}},
		Scenario:   idsScenario("3272", syncInterval), Control: &always, ControlNote: "sync_interval: always",
	}
}

func idsScenario(name, sync string) engine.Scenario {
	return engine.Scenario{
		Name: prefix + name, Family: family, Only: cluster.NATSServer, Seconds: 50,
		Cluster: engine.Cluster{Sync: sync},
		Observe: engine.Observe{MinDensity: 1},
		Needs:   lifecycleOnly,
		Doc: "all nodes are killed, and clients republish jobs that workers have already finished: " +
			"every duplicate is detected",
		Steps: func(*engine.Plan) []engine.Step {
			return []engine.Step{
				engine.StartUntilFormed(), engine.Converge("first start"),
				engine.StartLoad(&workload.WorkQueue{Target: traffic.JobsStream, Rate: 10, Repeat: 0.5}), engine.MoreOps(200),
				engine.Mark("restart"), engine.StopAll(syscall.SIGKILL), engine.StartUntilFormed(), engine.WaitHealthy(),
				engine.Mark("restart-end"), engine.MoreOps(200), engine.Hold("repetitions", repetitions), engine.StopLoad(),
			}
		},
		Claims: func(*engine.Run) []reports.Claim {
			return []reports.Claim{
				engine.Claim("work-queue", "Every job was delivered or is still queued, and no duplicate of a job is accepted.",
					check.WorkQueue{Target: traffic.JobsStream, MinAcked: 100, MinHandled: 100, MinRepeats: 10, AfterRestarts: true}),
				engine.EnoughTraffic(check.Preconditions{MinOps: 200, Marks: []string{"restart", "restart-end"},
					Drained: []string{traffic.JobsStream}}),
			}
		},
	}
}

// slowCatchUp: an isolated leader with entries of its own drops them one by one, every two seconds,
// before it accepts others.
func slowCatchUp() PublishedBug {
	return PublishedBug{
		ID:         "catch-up",
		Signatures: Signatures{{"replicas-agree", []string{check.CodeReplicasDiffer}}},
		Scenario: engine.Scenario{
			Name: prefix + "catch-up", Family: family, Seconds: 80,
			Observe: engine.Observe{MinDensity: 1},
			Needs:   []cluster.Capability{cluster.CapLifecycle, cluster.CapPartition},
			Doc: "a stream's leader is isolated while clients publish to every node: " +
				"the replicas are identical within 45 s after the partition ends",
			Steps: func(*engine.Plan) []engine.Step {
				return []engine.Step{
					engine.StartUntilFormed(), engine.Converge("first start"), engine.StartLoad(traffic.Orders()), engine.MoreOps(100),
					engine.Inject("isolated", faults.Isolate(), faults.Leader(traffic.OrdersReplicas)), engine.Mark("isolated"),
					engine.Hold("isolated", isolatedFor), engine.Mark("isolated-end"), engine.Heal("isolated"),
					engine.Settle("after the heal, under load", behindTimeout), engine.PauseLoad(),
					engine.Hold("last writes", 2*time.Second), engine.ReadBack(),
				}
			},
			Claims: func(r *engine.Run) []reports.Claim {
				return []reports.Claim{
					engine.ReplicasAgree(traffic.OrdersReplicas), traffic.StreamIntact(150), engine.FaultsInForce(r),
					engine.EnoughTraffic(check.Preconditions{MinOps: 200, Marks: []string{"isolated", "isolated-end"},
						Drained: ordersRead}),
				}
			},
		},
	}
}
