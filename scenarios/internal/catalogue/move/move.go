// Package move has the scenario that moves in from plain nats-server, and out again.
package move

import (
	"slices"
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
	writes  = 200 // acknowledged orders at each of the three stays
	repeats = 0.1 // share of them that are published again
	downFor = 3 * time.Second

	in, out = "in", "out"
	rewound = "rewound-" // begins the mark of a move that has set the pull consumer back
)

// Scenario lets the same clients work at nats-server, at membershipd, and at nats-server again.
func Scenario() engine.Scenario {
	return engine.Scenario{
		Name: "move", Family: "move", Only: cluster.Membershipd, Nightly: true, Seconds: 70,
		Doc: "streams move in from plain nats-server and out again under load, while a node and the command are killed: " +
			"no acknowledged write is lost, and consumers go on where they were",
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapCommands},
		Steps: func(*engine.Plan) []engine.Step {
			s, orders := &sites{}, traffic.Orders()
			orders.Repeat = repeats
			work := engine.MoreWrites(traffic.OrdersStream, writes)
			return slices.Concat([]engine.Step{
				engine.StartAll(), engine.Do("start plain nats-server", s.start), engine.Converge("first start"),
				engine.StartLoad(s.with(orders, traffic.KV(), traffic.PullConsumer(),
					&workload.WorkQueue{Target: traffic.JobsStream})...), work,
			}, s.move(in, traffic.OrdersStream+" copied"), []engine.Step{
				work, engine.Do("kill a move out after its fence", s.killAt(out, traffic.OrdersStream+" fenced")),
			}, s.move(out, traffic.OrdersStream+" fenced"), []engine.Step{
				work, engine.StopLoad(), engine.Converge("at the end"),
			})
		},
		Claims: claims,
	}
}

// move kills the leader of the orders at membershipd when the command has printed a line.
func (s *sites) move(direction, line string) []engine.Step {
	kill := "kill-" + direction
	return []engine.Step{
		engine.Do("membershipd move "+direction+", up to \""+line+"\"", s.freezeAt(direction, line)),
		engine.Inject(kill, faults.Kill(), faults.Leader(traffic.OrdersReplicas)),
		engine.Do("let the move go on", s.thaw), engine.Hold("one node down", downFor), engine.Heal(kill),
		engine.Do("wait for the move", s.await(direction)), engine.Do("point the clients to the target", s.turn(direction)),
		engine.Converge("after the move " + direction),
	}
}

func claims(r *engine.Run) []reports.Claim {
	return []reports.Claim{
		engine.Claim("moved", "Both moves take all three streams, although a node is killed meanwhile.",
			check.Measured{Names: []string{"move " + in, "move " + out}, Min: 2,
				Bounds: []check.Bound{check.Exactly("streams", 3)}}),
		traffic.StreamIntact(3 * writes), traffic.Deduplicated(traffic.OrdersStream), traffic.KVLinearizable(r, writes),
		traffic.KVDurable(), traffic.Queued(traffic.JobsStream),
		engine.Claim("pull-consumer", "The pull consumer skips no message, and none is delivered again after its ack was "+
			"confirmed, unless a move has said so.", check.Consumers{Target: traffic.OrdersStream, Kinds: []string{"pull"},
			Rewinds:    []string{rewound + in, rewound + out},
			MinClients: traffic.PullClients, MinDeliveries: 3 * writes, Complete: true}),
		engine.Converged(r), engine.FaultsInForce(r),
		engine.EnoughTraffic(check.Preconditions{MinOps: 3 * writes,
			Drained: []string{traffic.OrdersStream, traffic.OrdersBucket}}),
	}
}
