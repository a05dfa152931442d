package generate

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/base/await"
)

// This file decides which operation each actor (test client) runs next. The operations come from the areas, which are
// the parts of NATS that the generator covers. A run uses only the operations of its enabled features.

// An operation is one kind of action that an actor can pick, such as a publish or a purge.
type operation struct {
	name    string
	feature string // the feature that enables the operation; "" if it is always enabled
	weight  int    // relative frequency; 10 is typical
	do      func(context.Context, *actor)
}

// reweighOneIn is the average number of operations after which a varying operationPicker gets new weights. Simulated
// runs fork from a snapshot at a time that the actors do not know, so weights picked once at the start would be the
// same in every fork.
const reweighOneIn = 100

// An operationPicker picks the enabled operations at random, in proportion to their weights.
type operationPicker struct {
	operations []operation
	vary       bool // the weights change from time to time; see reweighOneIn

	mu       sync.Mutex
	weighted []int // indexes into operations, each repeated according to its weight
}

func newOperationPicker(w *world, vary bool) *operationPicker {
	p := &operationPicker{vary: vary}
	for _, area := range w.areas {
		for _, op := range area.operations {
			if op.feature == "" || w.featureEnabled(op.feature) {
				p.operations = append(p.operations, op)
			}
		}
	}
	// A collision races several of the other operations on one object. It gets a sixteenth of their total weight.
	if candidates := slices.Clone(p.operations); w.featureEnabled("collisions") {
		weight := 0
		for _, op := range candidates {
			weight += op.weight
		}
		p.operations = append(p.operations, operation{name: "collide", feature: "collisions", weight: weight / 16,
			do: func(ctx context.Context, a *actor) { a.collide(ctx, candidates) }})
	}
	p.setWeights(func(operation) int { return 1 })
	return p
}

// setWeights rebuilds p.weighted, multiplying each operation's weight by its factor.
func (p *operationPicker) setWeights(factor func(operation) int) {
	p.weighted = nil
	for i, op := range p.operations {
		p.weighted = append(p.weighted, slices.Repeat([]int{i}, op.weight*factor(op))...)
	}
}

func (p *operationPicker) next(rng *rand.Rand) operation {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.vary && rng.IntN(reweighOneIn) == 0 {
		p.setWeights(func(op operation) int {
			// The basic operations always stay in the picker, so that it is never empty.
			if op.feature == "" {
				return pick(rng, []int{1, 1, 2})
			}
			return pick(rng, []int{0, 0, 1, 1, 2, 5})
		})
	}
	return p.operations[pick(rng, p.weighted)]
}

// runOperations runs random operations until ctx ends, with an average delay of pause between them. A slow operation
// continues in the background. Otherwise all clients could end up waiting for one unavailable stream, and would send
// almost nothing while a fault is active.
func (a *actor) runOperations(ctx context.Context, p *operationPicker, pause time.Duration) {
	const slow, maxConcurrent = 200 * time.Millisecond, 4
	var running sync.WaitGroup
	defer running.Wait()
	slots := make(chan struct{}, maxConcurrent)
	for await.Sleep(ctx, time.Duration(a.rand.ExpFloat64()*float64(pause))) {
		slots <- struct{}{}
		op := p.next(a.rand)
		worker := a.fork(a.client)
		finishedOrSlow, finished := context.WithTimeout(ctx, slow)
		running.Go(func() {
			op.do(ctx, worker)
			<-slots
			finished()
		})
		<-finishedOrSlow.Done()
	}
}
