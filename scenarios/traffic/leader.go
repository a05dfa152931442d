package traffic

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

const (
	leaderTimeout   = 40 * time.Second  // an election of up to 10 s may come first
	readBackTimeout = 150 * time.Second // for many messages, one by one, on two cores with four clusters
	askTimeout      = 15 * time.Second
)

// The measurements of who leads, before and after everything is read back.
const (
	leaderPrefix = "orders-leader-"
	leaderBefore = leaderPrefix + "before"
	leaderAfter  = leaderPrefix + "after"
)

// MakeLeader makes the node that engine.Chosen(name) selects the leader of the orders. The steps
// end if that fails.
func MakeLeader(name string) engine.Step { return makeLeader(name, leaderTimeout, OrdersStream) }

// MakeLeaderOf is [MakeLeader] for other streams.
func MakeLeaderOf(name string, streams ...string) engine.Step {
	return makeLeader(name, leaderTimeout, streams...)
}

func makeLeader(name string, limit time.Duration, streams ...string) engine.Step {
	return engine.Do(fmt.Sprintf("make the node of %s the leader of %s", name, strings.Join(streams, ", ")),
		func(ctx context.Context, r *engine.Run) error {
			for _, stream := range streams {
				if err := r.Env.LeadFrom(ctx, stream, r.Chosen[name][0], limit); err != nil {
					return engine.ClusterFailed(err)
				}
			}
			return nil
		}).As(leading(name, streams...))
}

func leading(name string, streams ...string) engine.StepSpec {
	return engine.StepSpec{Verb: verb.Lead, Of: name}.WithArgs(verb.Streams{Streams: streams})
}

// TryMakeLeader is [MakeLeader] for a node that may be too damaged to lead. The steps continue if
// it does not: its replica may still differ. The claim [ReadFromNode] tells what the run shows.
func TryMakeLeader(name string) engine.Step { return tryMakeLeader(name, leaderTimeout) }

func tryMakeLeader(name string, limit time.Duration) engine.Step {
	return engine.Do("try to make the node of "+name+" the leader of the orders",
		func(ctx context.Context, r *engine.Run) error {
			err := r.Env.LeadFrom(ctx, OrdersStream, r.Chosen[name][0], limit)
			if err != nil && ctx.Err() == nil {
				r.Note("the node does not become the leader", err.Error(), r.Chosen[name]...)
				return nil
			}
			return err
		}).As(leading(name, OrdersStream))
}

// ReadBackFrom reads everything back, and records who leads the orders before and after. What a
// leader returns is what that node holds.
func ReadBackFrom(name string) []engine.Step {
	return []engine.Step{recordLeader(leaderBefore, name), engine.ReadBackWithin(readBackTimeout),
		recordLeader(leaderAfter, name)}
}

func recordLeader(measurement, name string) engine.Step {
	return engine.Do("record who leads the orders", func(ctx context.Context, r *engine.Run) error {
		node, leader := r.Chosen[name][0], cluster.NodeID("")
		err := r.Until(ctx, askTimeout, "leader of "+OrdersReplicas, func(ctx context.Context) bool {
			id, err := observe.Leader(ctx, r.Cluster, OrdersReplicas)
			leader = id
			return err == nil
		})
		if err != nil && !errors.Is(err, engine.ErrClusterFailed) {
			return err
		}
		r.Measure(measurement, "", map[string]any{"node_leads": leader == node, "leader": string(leader)}, node)
		return nil
	}).As(engine.StepSpec{Verb: verb.Inspect})
}

// ReadFromNode is the precondition that everything was read back from the node of [ReadBackFrom].
// The run is inconclusive if another node led.
func ReadFromNode() reports.Claim {
	return engine.Claim("read-from-node", fmt.Sprintf("The node that had been down was the leader of %s both before and "+
		"after the stream was read back.",
		OrdersStream), check.Measured{Names: []string{leaderPrefix}, Min: 2,
		Needs: []check.Bound{check.Exactly("node_leads", 1)}})
}
