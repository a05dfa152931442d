package scenarios

import (
	"context"
	"fmt"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/internal/catalogue/waitfor"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// This file shows why membershipd's control plane needs three replicas. membershipd keeps its users and settings in
// key-value buckets, which clients change through its control API. With one replica (R1), the node that holds a bucket
// is a single point of failure (SPOF), even in a cluster of three. r1SPOF demonstrates that, and r1ToR3 the remedy.
//
// The steps record a history, in which a mark names a moment. The claims are checked against that history after the
// run, each over the whole run or over the window between two marks. Their minimum counts (MinOps, MinOK and so on)
// keep an idle run from passing: below them, a claim is inconclusive.

const (
	// inFlightFor lets the responses that a killed node had already sent arrive before the outage's window begins.
	inFlightFor = 200 * time.Millisecond
	// holderDownFor is the length of the outage. The other nodes have its first 5 s to notice it.
	holderDownFor = 10 * time.Second
	// wipedFor is how long the wiped node stays down, and then how long it runs before the data is read back.
	wipedFor = 3 * time.Second

	// settingsOps is the number of successful operations that the steps wait for between two events.
	settingsOps = 40
	// minOutageAttempts is the number of writes that the three clients must attempt during the outage. It is low
	// because membershipd records each attempt in its audit stream, and may wait 2 s for that before it responds.
	minOutageAttempts = 6

	scaleTimeout = time.Minute      // for the response to the request that scales the buckets
	maxScaleGap  = 15 * time.Second // the longest time without an acknowledged write while they are scaled
)

// settingsHolder selects the node that holds the only replica of the settings bucket.
func settingsHolder() faults.Selector { return faults.ReplicaOf(traffic.SettingsReplicas) }

// r1SPOF returns the scenario that kills the holder of the settings bucket, and later wipes its disk. Its claims
// about availability and durability are negative controls: the scenario passes only if they fail, which also proves
// that the checkers can detect an outage and a loss.
func r1SPOF() engine.Scenario {
	return engine.Scenario{
		Name: "r1-spof", Family: "r1-spof", Only: cluster.Membershipd, Seconds: 45, Load: engine.Light,
		Doc: "negative control: with membershipd's buckets at R1, losing one node must stop the control plane, and losing " +
			"its disk must lose the data",
		Needs:   []cluster.Capability{cluster.CapLifecycle, cluster.CapStorage},
		Cluster: engine.Cluster{Replicas: 1},
		Steps:   r1SPOFSteps,
		Claims:  r1SPOFClaims,
	}
}

func r1SPOFSteps(*engine.Plan) []engine.Step {
	// The control API clients only write, because a read during the outage would block its client until it times out.
	writers := traffic.Control()
	writers.Mix = workload.Mix{Put: 1}
	return []engine.Step{
		engine.StartAll(),
		engine.Converge("first start at R1"), // waits until all nodes are ready and all replicas are current
		engine.StartLoad(writers),
		engine.MoreOps(settingsOps),
		// Choose remembers nodes under a name, for later steps and for the claims.
		engine.Choose("holder", settingsHolder()),
		engine.Choose("others", engine.NotChosen("holder")),

		// Availability: kill the holder, and restart it with its data.
		engine.Inject("kill", faults.Kill(), engine.Chosen("holder")),
		engine.Hold("its last answers arrive", inFlightFor),
		engine.Mark("down"),
		engine.Hold("the node with the settings is down", holderDownFor),
		engine.Mark("returns"),
		engine.Heal("kill"),
		engine.MoreOps(settingsOps),
		waitfor.Evidence("returned"), // until the claim that ends at this mark holds: writes succeed again
		engine.Mark("returned"),

		// Durability: kill the holder, and restart it with an empty disk.
		engine.Inject("wipe", faults.KillAndWipe(), settingsHolder()),
		engine.Hold("its disk is lost", wipedFor),
		engine.Heal("wipe"),
		engine.Hold("the node is back with an empty disk", wipedFor),

		// The usual engine.StopLoad also reads the data back, but would keep waiting for the lost audit records.
		engine.PauseLoad(),
		engine.ReadBack(),
	}
}

func r1SPOFClaims(r *engine.Run) []reports.Claim {
	settings := []string{traffic.Settings}
	holderDown := engine.Window("down", "returns")
	holderBack := engine.Window("returns", "returned")
	return []reports.Claim{
		// These two claims must fail, each with the given failure code.
		engine.NegativeControl("r1-available",
			"The settings bucket accepts writes while its only node is down. (Must fail: R1 is a single point of failure.)",
			check.CodeUnavailable, check.Availability{Window: holderDown, Targets: settings}),
		engine.NegativeControl("r1-durable",
			"The settings bucket survives the loss of one disk. (Must fail: it has only one replica.)",
			check.CodeAckedMissing, check.KVDurable{Target: traffic.Settings, MinKeys: traffic.ControlKeys}),

		// The outage must be visible to clients and operators, and must end when the node returns.
		engine.Claim("errors-not-timeouts",
			"While the bucket's only node is down, no write is acknowledged, and clients get errors.",
			check.NoAck{Window: holderDown, Targets: settings, MinAttempts: minOutageAttempts,
				GraceSeconds:      1,                                   // the window's first second is not checked
				MaxSilenceSeconds: catalogue.MaxResponseWait.Seconds(), // every write must return within 8 s
			}),
		catalogue.NeverReady("not-ready-while-down",
			"Within 5 s of losing the bucket's only node, the other nodes stop reporting ready, and give the reason.",
			check.HealthCheck{Nodes: cluster.Names(r.Chosen["others"]), Window: holderDown,
				GraceSeconds: catalogue.QuorumGrace.Seconds(), ReasonContains: []string{"no route to its leader"}}),
		engine.Claim("recovers-with-node", "Once the node is back, the settings bucket accepts writes again.",
			check.Availability{Window: holderBack, Targets: settings, MinOK: 5,
				WithinSeconds: catalogue.MaxWriteRecovery.Seconds(), // 30 s, which allows for an election or two
			}),

		// The run was a valid test: the faults took effect, clients were active, and the bucket was read back
		// completely ("drained").
		engine.FaultsInForce(r),
		engine.EnoughTraffic(
			check.Preconditions{MinOps: 100, MinBefore: 20, MinDuring: minOutageAttempts, Drained: settings}),
	}
}

// r1ToR3 returns the scenario that scales the buckets from R1 to R3 under load. The kill that stops the control plane
// in [r1SPOF] must then be harmless.
func r1ToR3() engine.Scenario {
	return engine.Scenario{
		Name: "r1-to-r3", Family: "r1-spof", Only: cluster.Membershipd, Seconds: 30, Load: engine.Light,
		Doc: "membershipd's buckets are scaled from R1 to R3 under load, and all nodes are killed: " +
			"no data is lost, and losing one node no longer stops the control plane",
		Needs:   []cluster.Capability{cluster.CapLifecycle},
		Cluster: engine.Cluster{Replicas: 1},
		// On simulated machines the clients normally send a tenth of the traffic, which is too little for these claims.
		Observe: engine.Observe{MinDensity: 0.25},
		Steps:   r1ToR3Steps,
		Claims:  r1ToR3Claims,
	}
}

// minWritesWithoutHolder is the number of writes that must succeed at R3 while the former holder is down.
const minWritesWithoutHolder = 3

func r1ToR3Steps(*engine.Plan) []engine.Step {
	return []engine.Step{
		engine.StartAll(),
		engine.Converge("first start at R1"),
		engine.StartLoad(traffic.Control()),
		engine.MoreOps(settingsOps),
		engine.Choose("holder", settingsHolder()),

		engine.Mark("scale"),
		scaleBuckets(3),
		engine.Converge("scaled to R3"),
		waitfor.Evidence("scaled"),
		engine.Mark("scaled"),

		// The data and the new replica count must survive a crash of the whole cluster.
		engine.Inject("kill-all", faults.Kill(), faults.All()),
		engine.Heal("kill-all"),
		engine.Converge("after kill-all"),
		engine.MoreOps(settingsOps),

		// Writes must continue without the node that held the only replica.
		engine.Inject("kill", faults.Kill(), engine.Chosen("holder")),
		engine.Mark("down"),
		engine.MoreOps(settingsOps / 2),
		engine.MoreWrites(traffic.Settings, minWritesWithoutHolder),
		engine.Mark("returns"),
		engine.Heal("kill"),
		engine.Converge("all nodes are back"),

		engine.MoreOps(settingsOps),
		waitfor.Traffic(), // until the claims have their minimum counts
		engine.StopLoad(),
		engine.Converge("at the end"),
	}
}

func r1ToR3Claims(r *engine.Run) []reports.Claim {
	settings := []string{traffic.Settings}
	claims := []reports.Claim{
		engine.Claim("scales-under-load", "Writes continue while the buckets are scaled from R1 to R3.",
			check.Availability{Window: engine.Window("scale", "scaled"), Targets: settings,
				MaxGapSeconds: maxScaleGap.Seconds(), MinOK: 1}),
		engine.Claim("available-without-holder",
			"The settings bucket accepts writes while the node that held its only replica at R1 is down.",
			check.Availability{Window: engine.Window("down", "returns"), Targets: settings, MinOK: minWritesWithoutHolder}),
		engine.Converged(r),                            // every Converge step succeeded
		engine.ReplicasAgree(traffic.SettingsReplicas), // all three nodes' files hold the same messages
		traffic.NoFalseReady(),                         // no node keeps reporting ready while clients cannot write
		engine.FaultsInForce(r),
		engine.EnoughTraffic(
			check.Preconditions{MinOps: 150, MinBefore: 40, MinDuring: 20, MinAfter: 20, Drained: settings}),
	}
	// The settings are linearizable, keep their last acknowledged values, and have a complete audit trail.
	return append(claims, traffic.SettingsClaims(r)...)
}

// scaleBuckets returns a step that asks membershipd to change the replica count of its buckets.
func scaleBuckets(replicas int) engine.Step {
	return engine.Do(fmt.Sprintf("scale the buckets to R%d", replicas), func(ctx context.Context, r *engine.Run) error {
		ctx, cancel := context.WithTimeout(ctx, scaleTimeout)
		defer cancel()
		if err := r.Env.Control(ctx, "cluster.scale", map[string]int{"replicas": replicas}, &struct{}{}); err != nil {
			// A plain error would blame the harness instead of the cluster.
			return engine.ClusterFailed(fmt.Errorf("scale to R%d: %w", replicas, err))
		}
		r.ExpectReplicas(replicas) // later Converge steps wait for this many replicas
		return nil
	})
}
