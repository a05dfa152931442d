package disk

import (
	"slices"
	"syscall"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
)

// DamagedData damage a stopped node's copy of a stream.
func DamagedData() []engine.Scenario {
	return []engine.Scenario{
		damagedNode("damaged-flip", "one bit is flipped in", faults.BitFlip(1.0/3)),
		damagedNode("damaged-truncate", "the second half is cut from", faults.Truncate(0.5)),
		damagedPair(), silentDamage(), runningDamage(),
	}
}

// damagedNode starts the damaged node and makes it the leader. Plain nats-server serves what is
// left of the block and reports nothing: nats-io/nats-server#7549 in package regress, and the
// seeded bug audit-skipped.
func damagedNode(name, what string, damage faults.Damage) engine.Scenario {
	return engine.Scenario{
		Name: name, Family: "damaged-data", Only: cluster.Membershipd, Seconds: 30,
		Observe: engine.Observe{MinDensity: 1, HealthHz: engine.ChartHz},
		Doc: what + " the first message block of a stopped node, which then restarts and becomes leader: " +
			"the node resyncs from its peers, and no acknowledged message is lost",
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapStorage},
		Steps: func(*engine.Plan) []engine.Step {
			return append([]engine.Step{
				engine.StartAll(), engine.Converge("first start"), engine.StartLoad(traffic.FillBlocks()),
				traffic.UntilTwoBlocks(), engine.PauseLoad(), engine.Converge("before the damage"),
				engine.Inspect(engine.Before, traffic.OrdersStream), engine.Mark("damage"),
				engine.Inject("stopped", faults.Kill(), catalogue.OrdersFollower()),
				engine.Inject("damaged", faults.DamageFile(damage, faults.StreamBlock("BUS", traffic.OrdersStream, 1)),
					engine.Chosen("stopped")),
				engine.Heal("damaged"), engine.Heal("stopped"), engine.Mark("damage-end"), engine.Converge("after the damage"),
				traffic.MakeLeader("stopped"), engine.Converge("with the damaged node as leader"),
				engine.Inspect(engine.After, traffic.OrdersStream),
			}, traffic.ReadBackFrom("stopped")...)
		},
		Claims: func(r *engine.Run) []reports.Claim {
			return []reports.Claim{
				traffic.StreamIntact(traffic.TwoBlocks), engine.StreamKept(traffic.OrdersStream), traffic.ReadFromNode(),
				engine.Converged(r), engine.ReplicasAgree(traffic.OrdersReplicas), engine.FaultsInForce(r),
				engine.EnoughTraffic(check.Preconditions{MinOps: traffic.TwoBlocks, Marks: []string{"damage", "damage-end"},
					Drained: []string{traffic.OrdersStream}}),
			}
		},
	}
}

// returnsStream is the second stream of damaged-two.
const returnsStream = "RETURNS"

// damagedPair damages one stream on one node and another stream on another node while the cluster
// is down. Two nodes are damaged, but each stream still has two whole replicas.
func damagedPair() engine.Scenario {
	flip := func(name string, block faults.StoreFile, node cluster.NodeID, at float64) []engine.Step {
		return []engine.Step{
			engine.Inject(name, faults.DamageFile(faults.BitFlip(at), block), faults.Nodes(node)), engine.Heal(name),
		}
	}
	return engine.Scenario{
		Name: "damaged-two", Family: "damaged-data", Only: cluster.Membershipd, Seconds: 30,
		Observe: engine.Observe{MinDensity: 1, HealthHz: engine.ChartHz},
		Doc: "all nodes are killed, and a bit is flipped in one stream's first block on one node and in another stream's " +
			"last block on a second node: all replicas of both streams end up with every acknowledged message",
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapStorage},
		Steps: func(p *engine.Plan) []engine.Step {
			nodes := p.ShuffledNodes()
			returns := traffic.FillBlocks()
			returns.Label, returns.Target, returns.Subjects = "returns", returnsStream, []string{"returns.>"}
			return slices.Concat([]engine.Step{
				engine.StartAll(), engine.Converge("first start"), engine.StartLoad(traffic.FillBlocks(), returns),
				traffic.UntilTwoBlocks(), engine.PauseLoad(), engine.Converge("before the damage"),
				engine.Mark("damage"), engine.StopAll(syscall.SIGKILL),
			}, flip("flip-orders", faults.StreamBlock("BUS", traffic.OrdersStream, 1), nodes[0], p.Rand.Float64()),
				flip("flip-returns", faults.StreamBlock("BUS", returnsStream, 0), nodes[1], p.Rand.Float64()), []engine.Step{
					engine.Start(0, nodes...), engine.Mark("damage-end"), engine.Converge("after the damage"),
					engine.ReadBackWithin(2 * traffic.FillTimeout),
				})
		},
		Claims: func(r *engine.Run) []reports.Claim {
			return []reports.Claim{
				traffic.StreamIntact(traffic.TwoBlocks / 3), engine.Claim("returns-intact", "The second stream has every "+
					"acknowledged message.", check.StreamAccounting{Target: returnsStream, MinAcked: traffic.TwoBlocks / 3}),
				engine.Converged(r), engine.ReplicasAgree(traffic.OrdersReplicas, "BUS/"+returnsStream), engine.FaultsInForce(r),
				engine.EnoughTraffic(check.Preconditions{MinOps: traffic.TwoBlocks, Marks: []string{"damage", "damage-end"},
					Drained: []string{traffic.OrdersStream, returnsStream}}),
			}
		},
	}
}
