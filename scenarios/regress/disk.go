package regress

import (
	"fmt"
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
	damageAt = 1.0 / 3 // of a block
	// headStart makes the node with the damaged snapshot the first candidate of the election. It waits
	// 4 to 9 s.
	headStart      = 3500 * time.Millisecond
	snapshotRounds = 3
)

var needsStorage = []cluster.Capability{cluster.CapLifecycle, cluster.CapStorage}

// damagedBlock: a server that finds a wrong checksum in a block ignores the rest of the block,
// reports nothing, and may lead. If the damaged node does not lead, the replicas may still be seen
// to differ. Otherwise the run shows nothing, and is not clean.
func damagedBlock(id string, damage faults.Damage) PublishedBug {
	undamaged := blockScenario(id+"-control", nil)
	return PublishedBug{
		ID: id,
		Signatures: Signatures{
			{"stream-intact", []string{check.CodeAckedMissing}},
			{"replicas-report-same", []string{check.CodeReplicasDiffer, check.CodeReplicaDamaged}},
		},
		Scenario: blockScenario(id, &damage), Control: &undamaged, ControlNote: "the block is not damaged",
	}
}

func blockScenario(name string, damage *faults.Damage) engine.Scenario {
	return engine.Scenario{
		Name: prefix + name, Family: family, Only: cluster.NATSServer, Seconds: 70, Needs: needsStorage,
		Observe: engine.Observe{MinDensity: 1},
		Doc: "the first message block of a stopped node is corrupted, and the node restarts and becomes leader: " +
			"no acknowledged message is lost",
		Steps: func(*engine.Plan) []engine.Step {
			steps := []engine.Step{
				engine.StartAll(), engine.Converge("first start"), engine.SettleRoutes(),
				engine.StartLoad(traffic.FillBlocks()),
				traffic.UntilTwoBlocks(), engine.PauseLoad(), engine.Converge("before the damage"),
				engine.Inspect(engine.Before, traffic.OrdersStream), engine.Mark("damage"),
				engine.Inject("stopped", faults.Kill(), faults.Follower(traffic.OrdersReplicas)),
			}
			if damage != nil {
				block := faults.StreamBlock("BUS", traffic.OrdersStream, 1)
				steps = append(steps, engine.Inject("damaged", faults.DamageFile(*damage, block), engine.Chosen("stopped")),
					engine.Heal("damaged"))
			}
			steps = append(steps, engine.Heal("stopped"), engine.Mark("damage-end"), engine.WaitHealthy(),
				engine.Settle("after the damage", settleTimeout), traffic.TryMakeLeader("stopped"),
				engine.Settle("with the damaged node as leader", settleTimeout), engine.Inspect(engine.After, traffic.OrdersStream))
			return append(steps, traffic.ReadBackFrom("stopped")...)
		},
		Claims: func(r *engine.Run) []reports.Claim {
			return []reports.Claim{
				traffic.StreamIntact(traffic.TwoBlocks), engine.StreamKept(traffic.OrdersStream), traffic.ReadFromNode(),
				engine.FaultsInForce(r),
				engine.Claim("replicas-report-same", "The three nodes report that they hold the same messages.",
					check.ReplicaAgreement{Targets: []string{traffic.OrdersReplicas}, Source: "jsz", Nodes: 3}),
				engine.EnoughTraffic(check.Preconditions{MinOps: traffic.TwoBlocks, Marks: []string{"damage", "damage-end"},
					Drained: ordersRead}),
			}
		},
	}
}

// damagedSnapshot: a server that cannot read its snapshot of the meta group starts without it,
// takes its streams for orphans, and deletes them.
func damagedSnapshot() PublishedBug {
	undamaged := snapshotScenario("7556-control", false)
	return PublishedBug{
		ID:    "7556",
		Seeds: 3,
		Signatures: Signatures{
			{"stream-kept", streamLost},
			{"replicas-agree", []string{check.CodeReplicaMissing, check.CodeReplicasDiffer}},
		},
		Scenario: snapshotScenario("7556", true), Control: &undamaged, ControlNote: "the snapshot is not damaged",
		Safe: refusesToStart,
	}
}

// refusesToStart recognizes a release that has all replicas on disk and does not start the damaged
// node.
func refusesToStart(p reports.Proof) (string, bool) {
	kept, replicas, ready := resultOf(p, "stream-kept"), resultOf(p, "replicas-agree"), resultOf(p, "all-ready")
	if kept == nil || replicas == nil || ready == nil {
		return "", false
	}
	unanswered := kept.Result.Verdict == check.Pass || kept.Result.Code == check.CodeUnanswered
	if !unanswered || replicas.Result.Verdict != check.Pass || ready.Result.Verdict == check.Pass {
		return "", false
	}
	return "nothing is lost, all replicas are complete on disk, and a node does not serve: " + ready.Result.Reason, true
}

func snapshotScenario(name string, damaged bool) engine.Scenario {
	return engine.Scenario{
		Name: prefix + name, Family: family, Only: cluster.NATSServer, Seconds: 70, Needs: needsStorage,
		Doc: "one bit is flipped in a stopped node's snapshot of the meta group, and this node starts first: no stream or " +
			"replica is deleted",
		Steps: func(p *engine.Plan) []engine.Step {
			later := &workload.Streams{Label: "later", Target: "LATER", Subjects: []string{"later.>"},
				Rate: traffic.PublishRate, PayloadBytes: traffic.PayloadBytes}
			steps := []engine.Step{
				engine.StartAll(), engine.Converge("first start"), engine.SettleRoutes(), engine.StartLoad(traffic.Orders()),
				engine.MoreOps(150),
				engine.PauseLoad(), engine.StopAll(syscall.SIGTERM), // a clean stop writes the snapshot
				engine.StartAll(), engine.Converge("second start"), engine.SettleRoutes(), engine.StartLoad(later),
				engine.MoreOps(50),
				engine.PauseLoad(), engine.Converge("before the damage"), // the later stream is in the log, behind the snapshot
				engine.Inspect(engine.Before, traffic.OrdersStream), engine.Mark("damage"),
			}
			steps = append(steps, untilDiverged(snapshotRounds, func(i int) []engine.Step {
				ids, round := p.ShuffledNodes(), []engine.Step{engine.StopAll(syscall.SIGKILL)}
				if name := fmt.Sprintf("damaged-%d", i); damaged {
					flip := faults.DamageFile(faults.BitFlip(0.5), faults.MetaSnapshot())
					round = append(round, engine.Inject(name, flip, faults.Nodes(ids[0])), engine.Heal(name))
				}
				return append(round, engine.Start(0, ids[0]), engine.Hold("the damaged node alone", headStart),
					engine.Start(0, ids[1:]...), engine.WaitHealthy(), engine.Hold("orphaned streams are deleted", orphansAfter))
			})...)
			return append(steps, engine.Mark("damage-end"), engine.Inspect(engine.After, traffic.OrdersStream),
				engine.ReadBack())
		},
		Claims: func(*engine.Run) []reports.Claim {
			cs := []reports.Claim{
				engine.StreamKept(traffic.OrdersStream), replicasIdentical(traffic.OrdersReplicas), traffic.StreamIntact(100),
				engine.Claim("all-ready", "Every node is ready at the end.",
					check.HealthCheck{Probe: "ready", Nodes: []string{"n1", "n2", "n3"},
						Window: engine.Window("damage", ""), Want: check.WantEnds200}),
				engine.EnoughTraffic(check.Preconditions{MinOps: 200, Marks: []string{"damage", "damage-end"}}),
			}
			if damaged {
				cs = append(cs, roundInForce(1))
			}
			return cs
		},
	}
}
