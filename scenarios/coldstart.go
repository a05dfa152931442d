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

// This file tests cold starts, in which all three nodes are down and then start. Hosts boot in any order and at
// different speeds, so the result must depend on neither. After every start the cluster must converge without an
// operator: all nodes are ready, and all replicas are current and identical. No acknowledged write may be lost.
//
// The steps record a history, and the claims are checked against that history after the run.

// What precedes a cold start. The values appear in the names of steps.
const (
	neverRan   = "empty stores"
	afterStop  = "SIGTERM to all"
	afterKill  = "SIGKILL to all"
	afterWiped = "SIGTERM to all, one disk wiped"
)

// longStartPause exceeds nats-server's minimum election timeout of 4 s, so the first nodes can begin an election
// before the last node starts.
const longStartPause = 5 * time.Second

var (
	startOrders = [][]cluster.NodeID{
		{"n1", "n2", "n3"}, {"n1", "n3", "n2"},
		{"n2", "n1", "n3"}, {"n2", "n3", "n1"},
		{"n3", "n1", "n2"}, {"n3", "n2", "n1"},
	}
	startPauses = []time.Duration{0, time.Second, longStartPause}
)

// coldStart returns the scenario that starts the cluster repeatedly, first with empty stores and no clients, and then
// with data while clients keep trying to write.
func coldStart() engine.Scenario {
	var firstStarts, restarts []startCase // set by Steps, which runs before Claims
	return engine.Scenario{
		Name: "cold-start", Family: "cold-start", Seconds: 75,
		Doc: "the nodes start in different orders and with different delays, after clean stops, kills and a wiped disk: " +
			"the cluster recovers by itself, with all its data",
		Needs:   []cluster.Capability{cluster.CapLifecycle, cluster.CapStorage},
		Observe: engine.Observe{HealthHz: engine.ChartHz}, // few health polls: only the report's chart uses them
		Steps: func(p *engine.Plan) []engine.Step {
			firstStarts, restarts = startCases(p.Rand, p.Full)
			return coldStartSteps(p, firstStarts, restarts)
		},
		Claims: func(r *engine.Run) []reports.Claim {
			var marks []string // the history must show that every start took place
			for i := range len(firstStarts) + len(restarts) {
				marks = append(marks, startMark(i+1))
			}
			return recoveredWithAllData(r, check.Preconditions{MinOps: 300, Marks: marks})
		},
	}
}

func coldStartSteps(p *engine.Plan, firstStarts, restarts []startCase) []engine.Step {
	var steps []engine.Step
	for i, c := range firstStarts {
		if i > 0 {
			steps = append(steps, killAndWipeAll())
		}
		steps = append(steps, c.start(i+1)...)
	}
	// From here on, clients write to a stream and a bucket. MoreOps waits for a number of successful operations,
	// before the first restart and then between restarts.
	steps = append(steps, engine.StartLoad(traffic.Writers(p)...), engine.MoreOps(traffic.OpsBefore))
	for i, c := range restarts {
		steps = append(steps, c.stop()...)
		steps = append(steps, c.start(len(firstStarts)+i+1)...)
		steps = append(steps, engine.MoreOps(traffic.OpsBetween))
	}
	return append(steps,
		waitfor.Traffic(), // until the claims have their minimum counts
		engine.StopLoad(), // reads all data back
		engine.Converge("at the end"),
	)
}

// recoveredWithAllData claims that the cluster converged after every start, that no acknowledged write is lost, that
// the bucket is linearizable, and that the nodes' files agree. The minimum counts keep an idle run from passing:
// below them, a claim is inconclusive.
func recoveredWithAllData(r *engine.Run, minTraffic check.Preconditions) []reports.Claim {
	const minAckedPublishes, minKVOps = 100, 100
	return traffic.WriterClaims(r, minAckedPublishes, minKVOps, minTraffic)
}

// startCase is one cold start.
type startCase struct {
	after string // neverRan, afterStop, afterKill or afterWiped
	order []cluster.NodeID
	pause time.Duration // between the starts of two nodes
}

func (c startCase) String() string {
	return fmt.Sprintf("after %s, %s %v apart", c.after, engine.JoinIDs(c.order), c.pause)
}

// startCases returns the starts with empty stores, and the restarts with data. A full run has all 72 combinations. Any
// other run has a random sample of six, in which every order, every pause and every kind of stop occurs.
func startCases(rng *rand.Rand, full bool) (firstStarts, restarts []startCase) {
	if full {
		return allStartCases()
	}
	orders := slices.Clone(startOrders)
	pauses := slices.Concat(startPauses, startPauses) // one for each of the six orders
	rng.Shuffle(len(orders), func(i, j int) { orders[i], orders[j] = orders[j], orders[i] })
	rng.Shuffle(len(pauses), func(i, j int) { pauses[i], pauses[j] = pauses[j], pauses[i] })

	var sample []startCase
	for i, after := range []string{neverRan, afterStop, afterKill, afterWiped, afterStop, afterKill} {
		sample = append(sample, startCase{after: after, order: orders[i], pause: pauses[i]})
	}
	return sample[:1], sample[1:]
}

func allStartCases() (firstStarts, restarts []startCase) {
	for _, order := range startOrders {
		for _, pause := range startPauses {
			firstStarts = append(firstStarts, startCase{after: neverRan, order: order, pause: pause})
			for _, after := range []string{afterStop, afterKill, afterWiped} {
				restarts = append(restarts, startCase{after: after, order: order, pause: pause})
			}
		}
	}
	return firstStarts, restarts
}

// startMark returns the name under which the history records the beginning of the nth start.
func startMark(n int) string { return fmt.Sprintf("start-%d", n) }

// start returns the steps of the run's nth start. The time to converge is measured, so the steps take turns with the
// node starts of other test clusters on this machine.
func (c startCase) start(n int) []engine.Step {
	return catalogue.WithStartTurn(
		engine.Mark(startMark(n)),
		engine.Start(c.pause, c.order...),
		engine.Converge(fmt.Sprintf("start %d, %v", n, c)),
	)
}

// stop returns the steps that stop the cluster before a restart.
func (c startCase) stop() []engine.Step {
	switch c.after {
	case afterStop:
		return []engine.Step{engine.StopAll(syscall.SIGTERM)}
	case afterKill:
		return []engine.Step{engine.StopAll(syscall.SIGKILL)}
	default: // afterWiped
		// A wiped node votes as if it had never acknowledged anything, so it could help to elect a node that lacks a
		// committed write. WithClientsPaused prevents that by waiting until all replicas are identical.
		last := c.order[len(c.order)-1]
		return catalogue.WithClientsPaused("before the wipe",
			engine.StopAll(syscall.SIGTERM),
			engine.Do("wipe the disk of "+string(last), func(ctx context.Context, r *engine.Run) error {
				return catalogue.WipeNode(ctx, r, last)
			}),
		)
	}
}

// killAndWipeAll returns a step that resets the cluster to its state before the first start.
func killAndWipeAll() engine.Step {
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

// wipedMajority returns the scenario in which two nodes with empty disks start before the only node that has the data.
// The empty nodes are a majority. If they elected a leader, its empty state could replace the data. nats-server
// prevents that by counting the vote of an empty log only if all nodes vote.
func wipedMajority() engine.Scenario {
	return engine.Scenario{
		Name: "wiped-majority", Family: "cold-start", Seconds: 60, Nightly: true,
		Doc: "two of three disks are wiped while the cluster is down, and the empty nodes start first: " +
			"the cluster recovers all data from the third node",
		Needs: []cluster.Capability{cluster.CapLifecycle, cluster.CapStorage},
		Steps: wipedMajoritySteps,
		Claims: func(r *engine.Run) []reports.Claim {
			return recoveredWithAllData(r, check.Preconditions{MinOps: 200})
		},
	}
}

func wipedMajoritySteps(p *engine.Plan) []engine.Step {
	order := p.ShuffledNodes()
	wiped := order[:2]
	return slices.Concat(
		[]engine.Step{
			engine.StartAll(),
			engine.Converge("first start"),
			engine.StartLoad(traffic.Writers(p)...),
			engine.MoreOps(4 * traffic.OpsBefore), // the data that must survive
		},
		// The replicas are identical before the stop, so the third node has every acknowledged write.
		catalogue.WithClientsPaused("before the disks are lost",
			engine.StopAll(syscall.SIGTERM),
			engine.Do("wipe the disks of "+engine.JoinIDs(wiped), func(ctx context.Context, r *engine.Run) error {
				return errors.Join(catalogue.WipeNode(ctx, r, wiped[0]), catalogue.WipeNode(ctx, r, wiped[1]))
			}),
			engine.Start(longStartPause, order...),
			engine.Converge("with one full disk"),
		),
		[]engine.Step{
			engine.MoreOps(2 * traffic.OpsBetween),
			waitfor.Traffic(),
			engine.StopLoad(),
			engine.Converge("at the end"),
		},
	)
}
