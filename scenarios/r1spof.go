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

const (
	r1LastAnswers = 200 * time.Millisecond // that the killed node had sent before
	r1DownFor     = 10 * time.Second
	r1WipedFor    = 3 * time.Second
	r1Ops         = 40
	// r1Attempts is low: each of three clients may wait two seconds for the audit trail before it is
	// refused.
	r1Attempts   = 6
	scaleTimeout = time.Minute
)

// settingsHolder selects the one node that has the settings at R1.
func settingsHolder() faults.Selector { return faults.ReplicaOf(traffic.SettingsReplicas) }

// r1SPOF shows that R1 is a single point of failure: its claims about availability and durability
// must fail.
func r1SPOF() engine.Scenario {
	return engine.Scenario{
		Name: "r1-spof", Family: "r1-spof", Only: cluster.Membershipd, Seconds: 45, Load: engine.Light,
		Cluster: engine.Cluster{Replicas: 1},
		Doc: "negative control: with membershipd's buckets at R1, losing one node must stop the control plane, and losing " +
			"its disk must lose the data",
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapStorage},
		Steps: func(*engine.Plan) []engine.Step {
			writers := traffic.Control() // a read during an outage would occupy its client until it times out
			writers.Mix = workload.Mix{Put: 1}
			return []engine.Step{
				engine.StartAll(), engine.Converge("first start at R1"), engine.StartLoad(writers), engine.MoreOps(r1Ops),
				engine.Choose("holder", settingsHolder()), engine.Choose("others", engine.NotChosen("holder")),
				engine.Inject("kill", faults.Kill(), engine.Chosen("holder")),
				engine.Hold("its last answers arrive", r1LastAnswers),
				engine.Mark("down"), engine.Hold("the node with the settings is down", r1DownFor), engine.Mark("returns"),
				engine.Heal("kill"), engine.MoreOps(r1Ops), waitfor.Evidence("returned"), engine.Mark("returned"),
				engine.Inject("wipe", faults.KillAndWipe(), settingsHolder()), engine.Hold("its disk is lost", r1WipedFor),
				engine.Heal("wipe"), engine.Hold("the node is back with an empty disk", r1WipedFor),
				engine.PauseLoad(), engine.ReadBack(), // StopLoad would wait longer for the audit records that are lost
			}
		},
		Claims: func(r *engine.Run) []reports.Claim {
			down := engine.Window("down", "returns")
			return []reports.Claim{
				engine.NegativeControl("r1-available",
					"The settings bucket accepts writes while its only node is down. (Must fail: R1 is a single point of failure.)",
					check.CodeUnavailable,
					check.Availability{Window: down, Targets: []string{traffic.Settings}}),
				engine.NegativeControl("r1-durable",
					"The settings bucket survives the loss of one disk. (Must fail: it has only one replica.)",
					check.CodeAckedMissing, check.KVDurable{Target: traffic.Settings, MinKeys: traffic.ControlKeys}),
				engine.Claim("errors-not-timeouts",
					"While the bucket's only node is down, no write is acknowledged, and clients get errors.",
					check.NoAck{Window: down, GraceSeconds: 1, Targets: []string{traffic.Settings}, MinAttempts: r1Attempts,
						MaxSilenceSeconds: catalogue.MaxResponseWait.Seconds()}),
				catalogue.NeverReady("not-ready-while-down",
					"Within 5 s of losing the bucket's only node, the other nodes stop reporting ready, and give the reason.",
					check.HealthCheck{Nodes: cluster.Names(r.Chosen["others"]), Window: down,
						GraceSeconds: catalogue.QuorumGrace.Seconds(), ReasonContains: []string{"no route to its leader"}}),
				engine.Claim("recovers-with-node", "Once the node is back, the settings bucket accepts writes again.",
					check.Availability{Window: engine.Window("returns", "returned"), Targets: []string{traffic.Settings},
						WithinSeconds: catalogue.MaxWriteRecovery.Seconds(), MinOK: 5}),
				engine.FaultsInForce(r),
				engine.EnoughTraffic(check.Preconditions{MinOps: 100, MinBefore: 20, MinDuring: r1Attempts,
					Drained: []string{traffic.Settings}}),
			}
		},
	}
}

// r1ToR3 scales the buckets up in place. The same kill is then survived.
func r1ToR3() engine.Scenario {
	return engine.Scenario{
		Name: "r1-to-r3", Family: "r1-spof", Only: cluster.Membershipd, Seconds: 30,
		Cluster: engine.Cluster{Replicas: 1},
		Observe: engine.Observe{MinDensity: 0.25},
		Load:    engine.Light,
		Doc: "membershipd's buckets are scaled from R1 to R3 under load, and all nodes are killed: " +
			"no data is lost, and losing one node no longer stops the control plane",
		Needs: []cluster.Capability{cluster.CapLifecycle},
		Steps: func(*engine.Plan) []engine.Step {
			return []engine.Step{
				engine.StartAll(), engine.Converge("first start at R1"), engine.StartLoad(traffic.Control()), engine.MoreOps(r1Ops),
				engine.Choose("holder", settingsHolder()),
				engine.Mark("scale"), scale(3), engine.Converge("scaled to R3"), waitfor.Evidence("scaled"),
				engine.Mark("scaled"),
				engine.Inject("kill-all", faults.Kill(), faults.All()), engine.Heal("kill-all"), engine.Converge("after kill-all"),
				engine.MoreOps(r1Ops),
				engine.Inject("kill", faults.Kill(), engine.Chosen("holder")),
				engine.Mark("down"), engine.MoreOps(r1Ops / 2), engine.MoreWrites(traffic.Settings, 3), engine.Mark("returns"),
				engine.Heal("kill"), engine.Converge("all nodes are back"),
				engine.MoreOps(r1Ops), waitfor.Traffic(), engine.StopLoad(), engine.Converge("at the end"),
			}
		},
		Claims: func(r *engine.Run) []reports.Claim {
			cs := []reports.Claim{
				engine.Claim("scales-under-load", "Writes continue while the buckets are scaled from R1 to R3.",
					check.Availability{Window: engine.Window("scale", "scaled"), Targets: []string{traffic.Settings},
						MaxGapSeconds: 15, MinOK: 1}),
				engine.Claim("available-without-holder",
					"The settings bucket accepts writes while the node that held its only replica at R1 is down.",
					check.Availability{Window: engine.Window("down", "returns"), Targets: []string{traffic.Settings}, MinOK: 3}),
				engine.Converged(r), engine.ReplicasAgree(traffic.SettingsReplicas), traffic.NoFalseReady(),
				engine.FaultsInForce(r),
				engine.EnoughTraffic(check.Preconditions{MinOps: 150, MinBefore: 40, MinDuring: 20, MinAfter: 20,
					Drained: []string{traffic.Settings}}),
			}
			return append(cs, traffic.SettingsClaims(r)...)
		},
	}
}

// scale asks membershipd for n replicas of its buckets.
func scale(n int) engine.Step {
	return engine.Do(fmt.Sprintf("scale the buckets to R%d", n), func(ctx context.Context, r *engine.Run) error {
		ctx, cancel := context.WithTimeout(ctx, scaleTimeout)
		defer cancel()
		if err := r.Env.Control(ctx, "cluster.scale", map[string]int{"replicas": n}, &struct{}{}); err != nil {
			return engine.ClusterFailed(fmt.Errorf("scale to R%d: %w", n, err))
		}
		r.ExpectReplicas(n)
		return nil
	})
}
