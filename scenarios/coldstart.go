package scenarios

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue"
	"github.com/unibus/unibus/scenarios/internal/catalogue/waitfor"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/sut/cluster"
)

// What a cold start follows.
const (
	neverRan   = "empty stores"
	afterStop  = "SIGTERM to all"
	afterKill  = "SIGKILL to all"
	afterWiped = "SIGTERM to all, one disk wiped"
)

// startCase is one cold start.
type startCase struct {
	after string
	order []cluster.NodeID
	pause time.Duration // between two nodes
}

func (c startCase) String() string {
	return fmt.Sprintf("after %s, %s %v apart", c.after, engine.JoinIDs(c.order), c.pause)
}

var (
	startOrders = [][]cluster.NodeID{
		{"n1", "n2", "n3"}, {"n1", "n3", "n2"}, {"n2", "n1", "n3"}, {"n2", "n3", "n1"}, {"n3", "n1", "n2"},
		{"n3", "n2", "n1"},
	}
	startPauses = []time.Duration{0, time.Second, 5 * time.Second}
)

// coldStart starts the cluster in every order, with every pause, after every kind of stop.
func coldStart() engine.Scenario {
	var empty, later []startCase
	return engine.Scenario{
		Name: "cold-start", Family: "cold-start", Seconds: 75,
		Observe: engine.Observe{HealthHz: catalogue.ChartHz},
		Doc: "the nodes start in different orders and with different delays, after clean stops, kills and a wiped disk: " +
			"the cluster recovers by itself, with all its data",
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapStorage},
		Steps: func(p *engine.Plan) []engine.Step {
			empty, later = startCases(p.Rand, p.Full)
			var steps []engine.Step
			for i, c := range empty {
				if i > 0 {
					steps = append(steps, wipeAll())
				}
				steps = append(steps, c.start(i+1)...)
			}
			steps = append(steps, engine.StartLoad(traffic.Writers(p)...), engine.MoreOps(traffic.OpsBefore))
			for i, c := range later {
				steps = append(steps, c.stop()...)
				steps = append(steps, c.start(len(empty)+i+1)...)
				steps = append(steps, engine.MoreOps(traffic.OpsBetween))
			}
			return append(steps, waitfor.Traffic(), engine.StopLoad(), engine.Converge("at the end"))
		},
		Claims: func(r *engine.Run) []reports.Claim {
			var marks []string
			for i := range len(empty) + len(later) {
				marks = append(marks, startMark(i+1))
			}
			return traffic.WriterClaims(r, 100, 100, check.Preconditions{MinOps: 300, Marks: marks})
		},
	}
}

// wipedMajority starts two nodes with empty disks before the one that has everything.
func wipedMajority() engine.Scenario {
	return engine.Scenario{
		Name: "wiped-majority", Family: "cold-start", Nightly: true, Seconds: 60,
		Doc: "two of three disks are wiped while the cluster is down, and the empty nodes start first: " +
			"the cluster recovers all data from the third node",
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapStorage},
		Steps: func(p *engine.Plan) []engine.Step {
			ids := p.ShuffledNodes()
			steps := []engine.Step{engine.StartAll(), engine.Converge("first start"),
				engine.StartLoad(traffic.Writers(p)...), engine.MoreOps(4 * traffic.OpsBefore)}
			steps = append(steps, catalogue.WithClientsPaused("before the disks are lost", engine.StopAll(syscall.SIGTERM),
				engine.Do("wipe the disks of "+engine.JoinIDs(ids[:2]), func(ctx context.Context, r *engine.Run) error {
					return errors.Join(catalogue.WipeNode(ctx, r, ids[0]), catalogue.WipeNode(ctx, r, ids[1]))
				}),
				engine.Start(startPauses[2], ids...), engine.Converge("with one full disk"))...)
			return append(steps, engine.MoreOps(2*traffic.OpsBetween), waitfor.Traffic(), engine.StopLoad(),
				engine.Converge("at the end"))
		},
		Claims: func(r *engine.Run) []reports.Claim {
			return traffic.WriterClaims(r, 100, 100, check.Preconditions{MinOps: 200})
		},
	}
}

// startCases returns all cases if full, and otherwise a sample in which every order, every pause
// and every kind of stop occurs.
func startCases(rng *rand.Rand, full bool) (empty, later []startCase) {
	if full {
		for _, order := range startOrders {
			for _, pause := range startPauses {
				empty = append(empty, startCase{neverRan, order, pause})
				for _, after := range []string{afterStop, afterKill, afterWiped} {
					later = append(later, startCase{after, order, pause})
				}
			}
		}
		return empty, later
	}
	orders, pauses := slices.Clone(startOrders), slices.Concat(startPauses, startPauses)
	rng.Shuffle(len(orders), func(i, j int) { orders[i], orders[j] = orders[j], orders[i] })
	rng.Shuffle(len(pauses), func(i, j int) { pauses[i], pauses[j] = pauses[j], pauses[i] })
	for i, after := range []string{afterStop, afterKill, afterWiped, afterStop, afterKill} {
		later = append(later, startCase{after, orders[i+1], pauses[i+1]})
	}
	return []startCase{{neverRan, orders[0], pauses[0]}}, later
}

func startMark(n int) string { return fmt.Sprintf("start-%d", n) }

func (c startCase) start(n int) []engine.Step {
	return catalogue.WithStartTurn(engine.Mark(startMark(n)), engine.Start(c.pause, c.order...),
		engine.Converge(fmt.Sprintf("start %d, %v", n, c)))
}

// stop stops the cluster. A disk is wiped only while all replicas are identical: an empty replica
// votes as if it had never acknowledged anything.
func (c startCase) stop() []engine.Step {
	switch c.after {
	case afterStop:
		return []engine.Step{engine.StopAll(syscall.SIGTERM)}
	case afterKill:
		return []engine.Step{engine.StopAll(syscall.SIGKILL)}
	}
	node := c.order[len(c.order)-1]
	return catalogue.WithClientsPaused("before the wipe", engine.StopAll(syscall.SIGTERM),
		engine.Do("wipe the disk of "+string(node), func(ctx context.Context, r *engine.Run) error {
			return catalogue.WipeNode(ctx, r, node)
		}))
}

// wipeAll returns the cluster to its state before the first start.
func wipeAll() engine.Step {
	return engine.Do("kill all nodes and wipe all disks", func(ctx context.Context, r *engine.Run) error {
		for _, id := range r.Plan.Nodes() {
			if err := r.StopNode(ctx, id, syscall.SIGKILL); err != nil {
				return err
			}
			if err := catalogue.WipeNode(ctx, r, id); err != nil {
				return err
			}
		}
		return nil
	})
}
