// Package move contains the scenario that tests "membershipd move". Under load, streams are moved in from plain
// nats-server and then out again. During each move the stream leader on membershipd is killed, and the first
// attempt to move out is itself killed after it has fenced the stream (blocked writes to it).
package move

import (
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/wording"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	writesPerStage = 200 // acknowledged orders before, between and after the moves
	duplicateShare = 0.1 // fraction of the orders that are published again
	downFor        = 3 * time.Second

	directionIn, directionOut = "in", "out"
	rewoundPrefix             = "rewound-" // prefix of the mark for a move that rewound the pull consumer
)

// Scenario returns the scenario "move", in which the same clients use nats-server, then membershipd, then
// nats-server again.
func Scenario() engine.Scenario {
	return engine.Scenario{
		Name: "move", Family: "move", Only: cluster.Membershipd, Nightly: true, Seconds: 70,
		Doc: "'membershipd move' migrates streams from plain nats-server and back under load, while a node and the command " +
			"itself are killed: no acknowledged write is lost, and consumers keep their position",
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapCommands},
		Steps: func(*engine.Plan) []engine.Step {
			const fenced = traffic.OrdersStream + " " + wording.MoveFenced
			s := &migration{}
			orders := traffic.Orders()
			orders.Repeat = duplicateShare
			moreOrders := engine.MoreWrites(traffic.OrdersStream, writesPerStage)
			return slices.Concat([]engine.Step{
				engine.StartAll(), engine.Do("start plain nats-server", s.start), engine.Converge("first start"),
				engine.StartLoad(s.redirectable(orders, traffic.KV(), traffic.PullConsumer(),
					&workload.WorkQueue{Target: traffic.JobsStream})...), moreOrders,
			}, s.move(directionIn, traffic.OrdersStream+" "+wording.MoveCopied), []engine.Step{
				moreOrders, engine.Do("kill a move out after its fence", s.killAt(directionOut, fenced)),
			}, s.move(directionOut, fenced), []engine.Step{
				moreOrders, engine.StopLoad(), engine.Converge("at the end"),
			})
		},
		Claims: claims,
	}
}

// move returns the steps of one move. When the command prints a line that ends in lineEnd, they freeze the command,
// kill the leader of the orders stream on membershipd, and let the command continue. After the move they redirect the
// clients to the target cluster.
func (s *migration) move(direction, lineEnd string) []engine.Step {
	kill := "kill-" + direction
	return []engine.Step{
		engine.Do("membershipd move "+direction+", up to \""+lineEnd+"\"", s.freezeAt(direction, lineEnd)),
		engine.Inject(kill, faults.Kill(), faults.Leader(traffic.OrdersReplicas)),
		engine.Do("let the move go on", s.resume), engine.Hold("one node down", downFor), engine.Heal(kill),
		engine.Do("wait for the move", s.waitForMove(direction)),
		engine.Do("point the clients to the target", s.redirectClients(direction)),
		engine.Converge("after the move " + direction),
	}
}

// claims returns what must hold after both moves. The three streams are the orders, the bucket and the work queue. The
// clients write in three stages: before, between and after the moves.
func claims(r *engine.Run) []reports.Claim {
	return []reports.Claim{
		engine.Claim("moved", "Both moves transfer all three streams, even though a node is killed during each move.",
			check.Measured{Names: []string{"move " + directionIn, "move " + directionOut}, Min: 2,
				Bounds: []check.Bound{check.Exactly("streams", 3)}}),
		traffic.StreamIntact(3 * writesPerStage), traffic.Deduplicated(traffic.OrdersStream),
		traffic.KVLinearizable(r, writesPerStage), traffic.KVDurable(), traffic.Queued(traffic.JobsStream),
		engine.Claim("pull-consumer", "The pull consumer skips no message, and no message is redelivered after its ack was "+
			"confirmed, unless a move reported that it rewound the consumer.",
			check.Consumers{Target: traffic.OrdersStream, Kinds: []string{"pull"},
				// A move that had to set the consumer back leaves one of these marks, which allows redeliveries.
				Rewinds:    []string{rewoundPrefix + directionIn, rewoundPrefix + directionOut},
				MinClients: traffic.PullClients, MinDeliveries: 3 * writesPerStage, Complete: true}),
		engine.Converged(r), engine.FaultsInForce(r),
		engine.EnoughTraffic(check.Preconditions{MinOps: 3 * writesPerStage,
			Drained: []string{traffic.OrdersStream, traffic.OrdersBucket}}),
	}
}
