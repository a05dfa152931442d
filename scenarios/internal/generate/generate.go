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
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/await"
)

// Target is that of all recorded operations.
const Target = "jetstream"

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
	}
}

// An operation is something that an actor can do next.
type operation struct {
	name    string
	feature string // that must be on; "" for none
	weight  int    // 10 is usual
	do      func(context.Context, *actor)
}

// Name implements workload.Workload.
func (*Generator) Name() string { return Target }

// Setup implements workload.Workload.
func (g *Generator) Setup(ctx context.Context, e *workload.Env) error {
	if err := g.Connect(ctx, e, "actor", g.Clients); err != nil {
		return err
	}
	g.world = newWorld(e, g)
	for _, c := range g.Members {
		g.world.actors = append(g.world.actors, &actor{world: g.world, client: c, rand: c.RandFor(c.Name)})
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
	var deck []operation
	for _, a := range g.world.areas {
		for _, op := range a.operations {
			if op.feature == "" || g.world.on(op.feature) {
				deck = append(deck, slices.Repeat([]operation{op}, op.weight)...)
			}
		}
	}
	pause := float64(e.Pause(time.Duration(float64(time.Second) / g.Rate)))
	return g.Each(ctx, e, func(_ *workload.Client, i int) int {
		a := g.world.actors[i]
		if g.Vary {
			a.rand = rand.New(runtimeSource{})
		}
		for len(deck) > 0 && await.Sleep(ctx, time.Duration(a.rand.ExpFloat64()*pause)) {
			pick(a.rand, deck).do(ctx, a)
		}
		return 0
	})
}

// Drain implements workload.Workload.
func (g *Generator) Drain(ctx context.Context, e *workload.Env) (err error) {
	e.Recorder.Mark("audit")
	g.world.gaveUp.Store(false)
	for _, a := range slices.Backward(g.world.areas) {
		if a.audit != nil {
			err = errors.Join(err, a.audit(ctx, g.world.actors[0]))
		}
	}
	return cmp.Or(err, ctx.Err())
}

// runtimeSource is the runtime's source of random numbers.
type runtimeSource struct{}

func (runtimeSource) Uint64() uint64 { return rand.Uint64() }
