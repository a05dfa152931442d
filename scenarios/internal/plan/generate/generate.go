// Package generate draws streams and consumers from all their options, and operations from the whole
// API of JetStream and core NATS. Its clients only record, message by message. The checker
// check.JetStream judges them.
//
//	seed ──> features ──> configurations ──> actors: one random operation after the other ──> audit
//
// A run uses only a few features. Rare combinations are then frequent in some runs.
package generate

import (
	"cmp"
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

// Target is that of all recorded operations.
const Target = "jetstream"

// inFlight is how long the audit waits for operations that timed out, and may still take effect.
const inFlight = time.Second

// Generator is the workload.
type Generator struct {
	Features []string // names of [Features]; nil lets the seed draw them
	Clients  int
	Streams  int     // at the start
	Rate     float64 // operations a second and client
	// Vary takes the random numbers of operations from the runtime, and not from the seed. Simulated
	// runs that continue from one snapshot then differ.
	Vary bool

	workload.Group
	world *world
}

// An area is one part of NATS, with everything that the generator does there.
type area struct {
	features   []Feature
	operations []operation
	// setup creates objects, and audit reads them back after the faults. Both may be nil. An audit
	// only records: its error means that the harness failed.
	setup, audit func(context.Context, *actor) error
	// shape alters the configuration of a new stream, and edit that of an update. Both may be nil.
	shape, edit func(*actor, *jetstream.StreamConfig)
	// created and deleted learn of streams, once the server has confirmed. Both may be nil.
	created func(context.Context, *actor, stream)
	deleted func(name string)
}

// areas makes those of one run. They are set up in this order, and audited in the opposite one.
func areas() []area {
	return []area{
		streams(),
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
	deck := newDeck(g.world, g.Vary)
	pause := e.Pause(time.Duration(float64(time.Second) / g.Rate))
	return g.Each(ctx, e, func(_ *workload.Client, i int) int {
		a := g.world.actors[i]
		if g.Vary {
			a.rand = rand.New(runtimeSource{})
		}
		a.work(ctx, deck, pause)
		return 0
	})
}

// Drain implements workload.Workload.
func (g *Generator) Drain(ctx context.Context, _ *workload.Env) (err error) {
	g.world.beginAudit(ctx)
	for _, a := range slices.Backward(g.world.areas) {
		if a.audit != nil {
			err = errors.Join(err, a.audit(ctx, g.world.actors[0]))
		}
	}
	return cmp.Or(err, ctx.Err())
}

// Close implements workload.Workload.
func (g *Generator) Close() {
	if g.Group.Close(); g.world != nil {
		for _, guest := range g.world.guests {
			guest.client.Close()
		}
	}
}

// runtimeSource is the runtime's source of random numbers.
type runtimeSource struct{}

func (runtimeSource) Uint64() uint64 { return rand.Uint64() }
