// Package generate is a randomized workload for JetStream and core NATS. It creates streams and consumers with
// random options and sends random requests from the whole API, in order to reach combinations that no fixed scenario
// covers. The clients check nothing. They record their requests, replies and deliveries in the history, and the
// checker check.JetStream later compares the history with a model of JetStream. That is why most operations ignore
// errors.
//
//	seed ──> features ──> configurations ──> actors run random operations ──> audit
//
// # Terms
//
//   - A [Feature] is an option or a kind of operation that a run may use. Each run enables only a few features, so
//     a combination that would otherwise be rare is frequent in some runs.
//   - An area is one part of NATS, such as consumers or buckets, with its features, operations, setup and audit.
//   - An actor is a client with a source of random numbers. Its methods send and record requests.
//   - The world is the state that the actors share, mainly a cache of the streams that probably exist.
//   - A collision starts several operations on the same stream or consumer at nearly the same time.
//   - The audit runs after the faults have ended. It reads back streams and drains consumers, so that the history
//     shows the final state.
//   - A finding is a failed run that the explorer has stored for replay.
//
// [Generator] is the random workload. [Player] uses the same actors and audits to run a script, whose steps were
// either written in an experiment file or recorded from a run.
//
// # Reproducibility
//
// Stored plans and findings must replay exactly. The requests that a seed produces depend on the order of features,
// areas and operations, and on each call to the random number generator, so even a reordering changes them. Add a
// new feature at the end of [Features] and exclude it in featuresOfSeed.
package generate

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/workload"
)

// Target is the target name of every operation that this package records in the history.
const Target = "jetstream"

// inFlightWait is how long to wait for requests that may still take effect, for example after they timed out.
const inFlightWait = time.Second

// Generator is the workload that runs random operations.
type Generator struct {
	Features []string // names from [Features]; if nil, they are picked from the seed
	Clients  int
	Streams  int     // number of streams to create during setup
	Rate     float64 // operations per second for each client
	// IgnoreSeed makes operations use the runtime's random numbers instead of the seed, so that simulated runs that
	// continue from the same snapshot differ.
	IgnoreSeed bool

	workload.Group
	world *world
}

// An area groups the features, operations and hooks for one part of NATS. Any hook may be nil.
type area struct {
	features   []Feature
	operations []operation
	// setup creates the area's objects, and audit reads them back after the faults. An audit only records what it sees,
	// so an error from it means that the harness failed, not the server.
	setup, audit func(context.Context, *actor) error
	// onNewConfig adjusts the random configuration of a new stream, and onUpdateConfig that of a stream update.
	onNewConfig, onUpdateConfig func(*actor, *jetstream.StreamConfig)
	// created and deleted are called after the server has confirmed a stream's creation or deletion.
	created func(context.Context, *actor, stream)
	deleted func(name string)
}

// areas returns all areas with fresh state for one run. They are set up in this order and audited in reverse order.
func areas() []area {
	return []area{
		advisoryArea(),
		streamArea(),
		consumerArea(),
		bucketArea(), batchArea(), copyArea(), counterArea(), scheduleArea(), coreArea(), monitoringArea(),
		churnArea(),
	}
}

// Name implements workload.Workload.
func (*Generator) Name() string { return Target }

// Setup implements workload.Workload.
func (g *Generator) Setup(ctx context.Context, e *workload.Env) error {
	if err := Check(g.Features, e.Cluster.Spec().Build.Version); err != nil {
		return err
	}
	if err := g.Connect(ctx, e, "actor", g.Clients); err != nil {
		return err
	}
	g.world = newWorld(e, g)
	e.Recorder.Event(history.Event{Kind: "note", Name: "features", Detail: strings.Join(g.world.features, " ")})
	for _, c := range g.Members {
		g.world.actors = append(g.world.actors, &actor{world: g.world, env: e, client: c, rand: c.RandFor(c.Name)})
	}
	for _, a := range g.world.areas {
		if a.setup == nil {
			continue
		}
		if err := a.setup(ctx, g.world.actors[0]); err != nil {
			return err
		}
	}
	return nil
}

// Run implements workload.Workload.
func (g *Generator) Run(ctx context.Context, e *workload.Env) error {
	picker := newOperationPicker(g.world, g.IgnoreSeed)
	pause := e.Pause(time.Duration(float64(time.Second) / g.Rate))
	return g.Each(ctx, e, func(_ *workload.Client, i int) int {
		a := g.world.actors[i]
		if g.IgnoreSeed {
			a.rand = rand.New(runtimeSource{})
		}
		a.runOperations(ctx, picker, pause)
		return 0 // the number of skipped operations
	})
}

// Drain implements workload.Workload. It runs the audit.
func (g *Generator) Drain(ctx context.Context, _ *workload.Env) (err error) {
	g.world.beginAudit(ctx)
	for _, a := range slices.Backward(g.world.areas) {
		if a.audit != nil {
			err = errors.Join(err, a.audit(ctx, g.world.actors[0]))
		}
	}
	if err != nil {
		return err
	}
	return ctx.Err()
}

// Close implements workload.Workload.
func (g *Generator) Close() {
	g.Group.Close()
	if g.world != nil {
		for _, extra := range g.world.extraActors {
			extra.client.Close()
		}
	}
}

// runtimeSource is a [rand.Source] that ignores the run's seed. See [Generator.IgnoreSeed].
type runtimeSource struct{}

func (runtimeSource) Uint64() uint64 { return rand.Uint64() }
