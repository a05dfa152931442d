package regress

import (
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	syncInterval  = "8s" // for nats-server's default of two minutes, to save time
	intervalNote  = "sync_interval of " + syncInterval + " instead of the default of two minutes"
	pastInterval  = 10 * time.Second
	restoreWithin = 45 * time.Second // for the remaining nodes to serve again
	ackedWithin   = 75 * time.Second // for clients to be served by disks that lost different data

	// quickInterval makes nats-server look for idle files more often.
	quickInterval = "10ms"
	// pausedFor is far longer than the 30 s after which a file counts as idle. A sync must come while the
	// node writes messages of that age, and it writes those of a minute in about 50 ms.
	pausedFor      = 75 * time.Second
	catchUpTimeout = 8 * time.Second
)

var (
	needsPower = []cluster.Capability{cluster.CapLifecycle, cluster.CapPowerFail}
	ackedLost  = Signature{"stream-intact", []string{check.CodeAckedMissing}}
)

// powerLossEverywhere: what was acknowledged since the last sync is in no file.
func powerLossEverywhere() PublishedBug {
	always := powerLossScenario("7564-control", "")
	return PublishedBug{
		ID:         "7564",
		Note:       intervalNote,
		Signatures: Signatures{ackedLost, {"stream-kept", streamLost}},
		Scenario:   powerLossScenario("7564", syncInterval), Control: &always, ControlNote: "sync_interval: always",
	}
}

func powerLossScenario(name, sync string) engine.Scenario {
	return engine.Scenario{
		Name: prefix + name, Family: family, Only: cluster.NATSServer, Seconds: 70,
		Cluster: engine.Cluster{Sync: sync, PowerFS: true},
		Needs:   needsPower, Doc: "all nodes lose power under load: no acknowledged message is lost",
		Steps: func(*engine.Plan) []engine.Step {
			return []engine.Step{
				engine.StartUntilFormed(), engine.Converge("first start"), engine.StartLoad(traffic.Orders()), engine.MoreOps(50),
				engine.Hold("past one sync interval", pastInterval), engine.Inspect(engine.Before, traffic.OrdersStream),
				engine.Mark("power"), engine.PowerFail("power", faults.All(), 0), engine.PauseLoad(), engine.Heal("power"),
				engine.Mark("power-end"),
				engine.WaitHealthy(), engine.Settle("after the power failure", settleTimeout),
				engine.Inspect(engine.After, traffic.OrdersStream), engine.ReadBack(),
			}
		},
		Claims: func(r *engine.Run) []reports.Claim {
			return []reports.Claim{
				traffic.StreamIntact(100), engine.StreamKept(traffic.OrdersStream), engine.FaultsInForce(r),
				engine.EnoughTraffic(check.Preconditions{MinOps: 150, Marks: []string{"power", "power-end"}, Drained: ordersRead}),
			}
		},
	}
}

// powerLossOfOne: one power failure is enough when the only other node with the messages is down
// for a moment.
func powerLossOfOne() PublishedBug {
	always := powerLossOfOneScenario("7567-control", "")
	return PublishedBug{
		ID:         "7567",
		Note:       intervalNote,
		Signatures: Signatures{ackedLost, {"replicas-agree", []string{check.CodeReplicasDiffer}}},
		Scenario:   powerLossOfOneScenario("7567", syncInterval), Control: &always, ControlNote: "sync_interval: always",
	}
}

func powerLossOfOneScenario(name, sync string) engine.Scenario {
	return engine.Scenario{
		Name: prefix + name, Family: family, Only: cluster.NATSServer, Seconds: 90,
		Cluster: engine.Cluster{Sync: sync, PowerFS: true},
		Needs:   needsPower,
		Doc: "n2 and n3 acknowledge messages while n1 is down; then n3 loses power, n2 is killed, and n1 and n3 restart " +
			"before n2: no acknowledged message is lost",
		Steps: func(*engine.Plan) []engine.Step {
			return []engine.Step{
				engine.StartUntilFormed(), engine.Converge("first start"), engine.StartLoad(traffic.Orders()), engine.MoreOps(50),
				engine.Hold("past one sync interval", pastInterval), engine.Mark("power"),
				engine.Inject("n1-killed", faults.Kill(), faults.Nodes("n1")), engine.MoreOpsWithin(100, restoreWithin),
				engine.PowerFail("power", faults.Nodes("n3"), 0), engine.Inject("n2-killed", faults.Kill(), faults.Nodes("n2")),
				engine.Heal("n1-killed"), engine.Heal("power"), engine.MoreOpsWithin(50, restoreWithin), engine.Heal("n2-killed"),
				engine.Mark("power-end"), engine.WaitHealthy(), engine.PauseLoad(), engine.Settle("with all nodes", settleTimeout),
				engine.ReadBack(),
			}
		},
		Claims: func(r *engine.Run) []reports.Claim {
			return []reports.Claim{
				traffic.StreamIntact(150), replicasIdentical(traffic.OrdersReplicas), engine.FaultsInForce(r),
				engine.EnoughTraffic(check.Preconditions{MinOps: 200, Marks: []string{"power", "power-end"}, Drained: ordersRead}),
			}
		},
	}
}

// catchUpDropped: a sync closes the files of idle blocks, and a block with old messages counts as
// idle. A node that catches up writes old messages.
func catchUpDropped() PublishedBug {
	unpaused := catchUpScenario("7594-control", false)
	return PublishedBug{
		ID:         "7594",
		Note:       "sync_interval of " + quickInterval + " instead of the default of two minutes",
		Signatures: Signatures{ackedLost, {"replicas-agree", []string{check.CodeReplicasDiffer, check.CodeReplicaDamaged}}},
		Scenario:   catchUpScenario("7594", true), Control: &unpaused, ControlNote: "no node is paused",
	}
}

func catchUpScenario(name string, paused bool) engine.Scenario {
	return engine.Scenario{
		Name: prefix + name, Family: family, Only: cluster.NATSServer, Seconds: 120,
		Cluster: engine.Cluster{Sync: quickInterval},
		Observe: engine.Observe{MinDensity: 1},
		Needs:   lifecycleOnly,
		Doc: "a follower is paused under load, catches up, is restarted and becomes leader: " +
			"no acknowledged message is lost",
		Steps: func(*engine.Plan) []engine.Step {
			orders := traffic.Orders()
			orders.Rate = 150
			steps := []engine.Step{
				engine.StartUntilFormed(), engine.Converge("first start"), engine.StartLoad(orders), engine.MoreOps(50),
				engine.Mark("paused"),
			}
			restarted := faults.Follower(traffic.OrdersReplicas)
			if paused {
				steps = append(steps, engine.Inject("paused", faults.Pause(), restarted), engine.Hold("one node paused", pausedFor),
					engine.Heal("paused"))
				restarted = engine.Chosen("paused")
			}
			steps = append(steps, engine.Mark("paused-end"), engine.MoreOps(300),
				engine.Settle("after the pause", catchUpTimeout),
				engine.PauseLoad(), engine.Hold("last writes", 3*time.Second), engine.Inspect(engine.Before, traffic.OrdersStream),
				engine.Inject("killed", faults.Kill(), restarted), engine.Heal("killed"), engine.WaitHealthy(),
				engine.Settle("with all nodes", catchUpTimeout), traffic.TryMakeLeader("killed"),
				engine.Settle("with this node as leader", settleTimeout), engine.Inspect(engine.After, traffic.OrdersStream))
			return append(steps, traffic.ReadBackFrom("killed")...)
		},
		Claims: func(r *engine.Run) []reports.Claim {
			return []reports.Claim{
				traffic.StreamIntact(100), engine.StreamKept(traffic.OrdersStream), traffic.ReadFromNode(),
				replicasIdentical(traffic.OrdersReplicas), engine.FaultsInForce(r),
				engine.EnoughTraffic(check.Preconditions{MinOps: 150, Marks: []string{"paused", "paused-end"},
					Drained: ordersRead}),
			}
		},
	}
}

// acksForgotten: the state of a consumer without a Raft group is written to its file and never
// synced.
func acksForgotten() PublishedBug {
	always := acksScenario("8036-control", "")
	return PublishedBug{
		ID:         "8036",
		Note:       intervalNote,
		Signatures: Signatures{{"acks-kept", []string{check.CodeRedelivered}}},
		Scenario:   acksScenario("8036", syncInterval), Control: &always, ControlNote: "sync_interval: always",
	}
}

func acksScenario(name, sync string) engine.Scenario {
	return engine.Scenario{
		Name: prefix + name, Family: family, Only: cluster.NATSServer, Seconds: 70,
		Cluster: engine.Cluster{Sync: sync, PowerFS: true},
		Needs:   needsPower,
		Doc: "all nodes lose power one sync interval after an R1 consumer's last ack: " +
			"no acknowledged message is redelivered",
		Steps: func(*engine.Plan) []engine.Step {
			stream, consumer := traffic.Orders(), traffic.PullConsumer()
			stream.Replicas = 1
			return []engine.Step{
				engine.StartUntilFormed(), engine.Converge("first start"), engine.StartLoad(stream, consumer), engine.MoreOps(400),
				engine.PauseLoad(), engine.Hold("past one sync interval", pastInterval),
				engine.Mark("power"), engine.PowerFail("power", faults.All(), 0), engine.Hold("no power", 3*time.Second),
				engine.Heal("power"),
				engine.Mark("power-end"), engine.WaitHealthy(), engine.Settle("after the power failure", settleTimeout),
				engine.ResumeLoad(), engine.MoreOpsWithin(100, ackedWithin), engine.Hold("last deliveries", 3*time.Second),
				engine.StopLoad(),
			}
		},
		Claims: func(r *engine.Run) []reports.Claim {
			return []reports.Claim{
				engine.Claim("acks-kept", "No message is redelivered after its ack was confirmed.",
					check.Consumers{Target: traffic.OrdersStream, Kinds: []string{"pull"}, MinDeliveries: 200}),
				traffic.StreamIntact(100), engine.FaultsInForce(r),
				engine.EnoughTraffic(check.Preconditions{MinOps: 300, Marks: []string{"power", "power-end"}, Drained: ordersRead}),
			}
		},
	}
}

// cachedPagesTrusted: Linux keeps the pages of a failed fsync in its cache, and never writes them. A
// server that starts again reads them there, and appends behind them.
func cachedPagesTrusted() PublishedBug {
	return PublishedBug{
		ID:         "fsync-restart",
		Signatures: Signatures{ackedLost}, Scenario: failedSyncScenario(),
	}
}

func failedSyncScenario() engine.Scenario {
	return engine.Scenario{
		Name: prefix + "fsync-restart", Family: family, Seconds: 50,
		Cluster: engine.Cluster{PowerFS: true},
		Observe: engine.Observe{MinDensity: 0.5},
		Needs:   append(slices.Clone(needsPower), cluster.CapDiskFaults),
		Doc: "fsync fails briefly on the node of an R1 stream, which then restarts and later loses power: " +
			"no acknowledged message is lost",
		Steps: func(*engine.Plan) []engine.Step {
			orders, holder := traffic.Orders(), engine.Chosen("eio")
			orders.Replicas, orders.PayloadBytes = 1, 10_000 // the next message must not write the same pages again
			return []engine.Step{
				engine.StartUntilFormed(), engine.Supervise(), engine.Converge("first start"), engine.StartLoad(orders),
				engine.MoreWrites(traffic.OrdersStream, 40),
				engine.Inject("eio", faults.FsyncError(), faults.ReplicaOf(traffic.OrdersReplicas)),
				engine.Hold("fsync fails", 3*time.Second), engine.Heal("eio"), engine.Hold("fsync works", 5*time.Second),
				engine.Inject("restart", faults.Kill(), holder), engine.Heal("restart"),
				engine.MoreWrites(traffic.OrdersStream, 40), engine.PauseLoad(),
				engine.Mark("power"), engine.PowerFail("power", holder, 0), engine.Heal("power"), engine.Mark("power-end"),
				engine.WaitHealthy(), engine.Settle("after the power failure", settleTimeout), engine.ReadBack(),
			}
		},
		Claims: func(r *engine.Run) []reports.Claim {
			return []reports.Claim{
				traffic.StreamIntact(80), engine.FaultsInForce(r),
				engine.EnoughTraffic(check.Preconditions{MinOps: 80, Marks: []string{"power", "power-end"}, Drained: ordersRead}),
			}
		},
	}
}
