package nodes

import (
	"context"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/internal/catalogue/waitfor"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// Compared are the scenarios that 'chaos compare' runs.
const Compared = startsName + "," + failoverName

const (
	startsName, failoverName = "starts", "failover"

	restartsEach  = 2                // of every node
	metaElection  = 30 * time.Second // of the first leader: 4 to 9 s
	failoverKills = 3
	failoverDown  = 2 * time.Second
	failoverHz    = 1 // polls of each health endpoint
)

// Starts measures how fast a cluster starts once it has a meta leader, and how fast a node restarts.
// No time includes an election: they are random, and would hide a slower start.
func Starts() engine.Scenario {
	return engine.Scenario{
		Name: startsName, Family: startsName, Seconds: 45, Nightly: true,
		Observe: engine.Observe{HealthHz: failoverHz, PreciseConvergence: true},
		Doc:     "a cluster starts, then each node restarts twice under light traffic: no acknowledged message is lost",
		Needs:   []cluster.Capability{cluster.CapLifecycle},
		Steps: func(p *engine.Plan) []engine.Step {
			steps := []engine.Step{engine.Start(0, p.Nodes()...), waitMetaLeader(),
				engine.ConvergeFromNow("start after the election"), engine.StartLoad(traffic.Orders())}
			for range restartsEach {
				for _, id := range p.Nodes() {
					steps = append(steps, catalogue.Restart(id)...)
				}
			}
			return append(steps, engine.MoreOps(traffic.OpsBetween), waitfor.Traffic(), engine.StopLoad())
		},
		Claims: func(r *engine.Run) []reports.Claim {
			return []reports.Claim{traffic.StreamIntact(100), engine.Converged(r),
				engine.EnoughTraffic(check.Preconditions{MinOps: 100, Drained: []string{traffic.OrdersStream}})}
		},
	}
}

func waitMetaLeader() engine.Step {
	return engine.Do("wait for the meta leader", func(ctx context.Context, r *engine.Run) error {
		return r.Until(ctx, metaElection, "meta leader", func(ctx context.Context) bool {
			_, err := observe.Leader(ctx, r.Cluster, "meta")
			return err == nil
		})
	})
}

// Failover does as little as measures how fast a cluster recovers.
func Failover() engine.Scenario {
	return engine.Scenario{
		Name: failoverName, Family: failoverName, Seconds: 45, Nightly: true,
		Observe: engine.Observe{HealthHz: failoverHz, PreciseConvergence: true},
		Doc: "the stream leader is killed three times under light traffic: " +
			"no acknowledged message is lost, and writes continue",
		Needs: []cluster.Capability{cluster.CapLifecycle},
		Steps: func(p *engine.Plan) []engine.Step {
			orders := traffic.Orders()
			orders.Publishers = 3
			steps := []engine.Step{engine.Start(0, p.Nodes()...), engine.Converge("first start"),
				engine.StartLoad(orders), engine.MoreOps(traffic.OpsBetween), engine.Mark("kills")}
			for i := range failoverKills {
				name := catalogue.KillLabel(i)
				steps = append(steps, engine.Inject(name, faults.Kill(), catalogue.OrdersLeader()),
					engine.Hold("one node down", failoverDown), engine.Heal(name), engine.Converge("after "+name),
					engine.MoreOps(traffic.OpsBetween))
			}
			return append(steps, waitfor.Evidence("kills-end"), engine.Mark("kills-end"), waitfor.Traffic(), engine.StopLoad())
		},
		Claims: func(r *engine.Run) []reports.Claim {
			w := engine.Window("kills", "kills-end")
			return []reports.Claim{
				traffic.StreamIntact(100), engine.Converged(r), engine.FaultsInForce(r),
				engine.Claim("write-gap", "Writes continue. The longest time without an acknowledged publish is only reported.",
					check.Availability{Window: w, Kinds: []string{string(history.Publish)}, Targets: []string{traffic.OrdersStream},
						MinOK: 50}),
				engine.Claim("clients-served", "Every client is served again after the kills. The longest wait is only reported.",
					check.ClientGaps{Window: w, Clients: []string{"pub"}, MinClients: 3}),
				engine.EnoughTraffic(check.Preconditions{MinOps: 200, MinBefore: 40, MinDuring: 5, MinAfter: 20,
					Drained: []string{traffic.OrdersStream}}),
			}
		},
	}
}
