package nodes

import (
	"context"
	"fmt"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	placementRounds = 4
	// placementPause is the time between two resets. A node reports its resources every ten seconds.
	// Four resets fall into four different quarters of that time, so that after one of them the next
	// report is late enough to be noticed.
	placementPause = 12500 * time.Millisecond
	// resetFor breaks every connection of a route's pool, the idle ones with the ping that they send
	// each second. It is too short for an election, whose winner reports its resources.
	resetFor        = 3 * time.Second / 2
	createEvery     = 250 * time.Millisecond
	createFor       = 5 * time.Second
	placementWithin = 3 // seconds
)

// Placement creates streams right after the connections of a node broke. nats-server forgets the
// resources of a peer with its last route, and places no replica on it until the peer reports them
// again.
func Placement() engine.Scenario {
	return engine.Scenario{
		Name: "placement", Family: "placement", Seconds: 65, Nightly: true,
		Doc: fmt.Sprintf("a follower's routes are reset %d times: a replicated stream can be created within %d s of all "+
			"nodes being ready",
			placementRounds, placementWithin),
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapNetwork},
		Steps: func(*engine.Plan) []engine.Step {
			steps := []engine.Step{
				engine.StartUntilFormed(), engine.Converge("first start"), engine.StartLoad(traffic.Orders()), engine.MoreOps(100),
			}
			var last time.Time
			for i := range placementRounds {
				reset, ready := fmt.Sprintf("reset-%d", i+1), readyMark(i+1)
				steps = append(steps, waitSince(&last, placementPause),
					engine.Inject(reset, faults.ResetConnections(), faults.Follower(faults.MetaGroup)),
					engine.Hold("connections broken", resetFor), engine.Heal(reset), engine.WaitHealthy(),
					engine.Mark(ready), createStreams(fmt.Sprintf("MADE_%d", i+1)), engine.Mark(ready+"-end"))
			}
			return append(steps, engine.PauseLoad(), engine.Settle("at the end", 45*time.Second), engine.ReadBack())
		},
		Claims: func(r *engine.Run) []reports.Claim {
			var cs []reports.Claim
			for i := range placementRounds {
				cs = append(cs, engine.Claim(fmt.Sprintf("placed-%d", i+1),
					fmt.Sprintf("After reset %d, a replicated stream is created within %d s of all nodes being ready.", i+1,
						placementWithin),
					check.Availability{Window: engine.Window(readyMark(i+1), readyMark(i+1)+"-end"), Kinds: []string{"make"},
						WithinSeconds: placementWithin, MinOK: 5}))
			}
			return append(cs, traffic.StreamIntact(200), engine.FaultsInForce(r),
				engine.EnoughTraffic(check.Preconditions{MinOps: 200, MinBefore: 100, MinDuring: 20, MinAfter: 20,
					Drained: []string{traffic.OrdersStream}}))
		},
	}
}

func readyMark(n int) string { return fmt.Sprintf("ready-%d", n) }

// waitSince waits until d has passed since the last such step.
func waitSince(last *time.Time, d time.Duration) engine.Step {
	return engine.Do(fmt.Sprintf("wait until %v after the last reset", d), func(ctx context.Context, _ *engine.Run) error {
		await.Sleep(ctx, time.Until(last.Add(d))) // not at all the first time
		*last = time.Now()
		return ctx.Err()
	})
}

func createStreams(prefix string) engine.Step {
	return engine.Do(fmt.Sprintf("create streams for %v", createFor), func(ctx context.Context, r *engine.Run) error {
		return r.Env.CreateStreams(ctx, prefix, createEvery, createFor)
	}).As(engine.StepSpec{For: faults.Duration(createFor)})
}
