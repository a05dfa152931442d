package disk

import (
	"context"
	"fmt"
	"syscall"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

const (
	// A new replica syncs each entry of the Raft log. With a long log and a slow disk, the copy of the
	// orders takes much longer than that of the control plane.
	rebuildFsync = 4 * time.Millisecond
	rebuildTail  = 2500 // small messages after the last snapshot
	rebuildLimit = 2 * time.Minute

	copyWhenHealthy = "copy when healthy"
)

// RebuildInTurn follows the runbook as a hasty operator does. No step between two rebuilds waits for
// the harness's own idea of convergence.
func RebuildInTurn() engine.Scenario {
	return engine.Scenario{
		Name: "rebuild-in-turn", Family: "rebuild", Only: cluster.Membershipd, Seconds: 90,
		Cluster: engine.Cluster{PowerFS: true},
		Observe: engine.Observe{MinDensity: 1, HealthHz: engine.ChartHz},
		Doc: "each node in turn is rebuilt from an empty disk as soon as every /healthz returns 200, with a stream that is " +
			"slow to resync: no acknowledged message is lost",
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapStorage, cluster.CapDiskFaults},
		Steps: func(p *engine.Plan) []engine.Step {
			orders := traffic.FillBlocks()
			steps := []engine.Step{
				engine.StartAll(), engine.Converge("first start"), engine.StartLoad(orders), traffic.UntilTwoBlocks(),
				engine.PauseLoad(), engine.Do("publish small messages from now on", func(context.Context, *engine.Run) error {
					orders.PayloadBytes, orders.Rate = traffic.PayloadBytes, 50
					return nil
				}),
				engine.ResumeLoad(), engine.MoreOpsWithin(rebuildTail, traffic.FillTimeout),
				engine.PauseLoad(), engine.Converge("before the rebuilds"),
				engine.Inspect(engine.Before, traffic.OrdersStream),
				engine.Inject("slow", faults.SlowFsync(rebuildFsync, 0, p.Seed), faults.All()),
			}
			for _, id := range p.ShuffledNodes() {
				steps = append(steps, rebuild(id))
			}
			return append(steps, engine.Heal("slow"), engine.Converge("after the rebuilds"),
				engine.Inspect(engine.After, traffic.OrdersStream), engine.ReadBackWithin(rebuildLimit))
		},
		Claims: func(r *engine.Run) []reports.Claim {
			return []reports.Claim{
				engine.Claim("healthy-means-copied", "As soon as every /healthz returns 200, the rebuilt node has every message.",
					check.Measured{Names: []string{copyWhenHealthy}, Min: 3, Nodes: 3,
						Bounds: []check.Bound{check.Exactly("messages_missing", 0)}}),
				traffic.StreamIntact(traffic.TwoBlocks), engine.StreamKept(traffic.OrdersStream), engine.Converged(r),
				engine.ReplicasAgree(traffic.OrdersReplicas), engine.FaultsInForce(r),
				engine.EnoughTraffic(check.Preconditions{MinOps: traffic.TwoBlocks, Drained: []string{traffic.OrdersStream}}),
			}
		},
	}
}

// rebuild starts a node on an empty disk, and measures its copy of the orders at the first moment at
// which all nodes are healthy.
func rebuild(id cluster.NodeID) engine.Step {
	name := fmt.Sprintf("rebuild %s, until every /healthz is 200", id)
	return engine.Do(name, func(ctx context.Context, r *engine.Run) error {
		had, err := ordersOn(ctx, r.Node(id))
		if err != nil {
			return err
		}
		if err := r.StopNode(ctx, id, syscall.SIGTERM); err != nil {
			return err
		}
		if err := catalogue.WipeNode(ctx, r, id); err != nil {
			return err
		}
		if err := r.StartNode(ctx, id); err != nil {
			return err
		}
		began := time.Now()
		if err := r.Until(ctx, rebuildLimit, "health of all nodes", func(ctx context.Context) bool {
			healthy, _ := r.Env.HealthStatus(ctx)
			return healthy
		}); err != nil {
			return err
		}
		has, err := ordersOn(ctx, r.Node(id))
		if err != nil {
			return err
		}
		r.Measure(copyWhenHealthy, fmt.Sprintf("%d of %d messages after %.1f s", has, had, time.Since(began).Seconds()),
			map[string]any{"messages_missing": had - has}, id)
		return nil
	})
}

// ordersOn counts the messages in a node's own copy of the orders.
func ordersOn(ctx context.Context, n cluster.Node) (int, error) {
	v := observe.Node(ctx, n)
	if s := v.Stream(traffic.OrdersReplicas); s != nil {
		return int(s.Msgs), nil
	}
	return 0, v.Err
}
