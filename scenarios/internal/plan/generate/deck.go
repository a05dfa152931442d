package generate

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/await"
)

// An operation is something that an actor can do next.
type operation struct {
	name    string
	feature string // that must be on; "" for none
	weight  int    // 10 is usual
	do      func(context.Context, *actor)
}

// reshuffleOneIn is after how many operations a varying deck gets new weights, on average. Runs fork
// from a snapshot at a time that the actors do not know, so once at the start would not be enough.
const reshuffleOneIn = 100

// A deck has the operations of a run, each as often as its weight says.
type deck struct {
	operations []operation
	vary       bool

	mu    sync.Mutex
	cards []int // indexes of operations
}

func newDeck(w *world, vary bool) *deck {
	d := &deck{vary: vary}
	for _, area := range w.areas {
		for _, op := range area.operations {
			if op.feature == "" || w.on(op.feature) {
				d.operations = append(d.operations, op)
			}
		}
	}
	if rivals := slices.Clone(d.operations); w.on("collisions") {
		weight := 0
		for _, op := range rivals {
			weight += op.weight
		}
		d.operations = append(d.operations, operation{name: "collide", feature: "collisions", weight: weight / 16,
			do: func(ctx context.Context, a *actor) { a.collide(ctx, rivals) }})
	}
	d.fill(func(operation) int { return 1 })
	return d
}

func (d *deck) fill(factor func(operation) int) {
	d.cards = nil
	for i, op := range d.operations {
		d.cards = append(d.cards, slices.Repeat([]int{i}, op.weight*factor(op))...)
	}
}

func (d *deck) next(rng *rand.Rand) operation {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.vary && rng.IntN(reshuffleOneIn) == 0 {
		d.fill(func(op operation) int {
			if op.feature == "" {
				return pick(rng, []int{1, 1, 2})
			}
			return pick(rng, []int{0, 0, 1, 1, 2, 5})
		})
	}
	return d.operations[pick(rng, d.cards)]
}

// work does one operation after the other until ctx ends. It leaves a slow one behind: clients that
// all wait for one stream's timeouts would do nothing just while a fault is in force.
func (a *actor) work(ctx context.Context, d *deck, pause time.Duration) {
	const slow, mostAtOnce = 200 * time.Millisecond, 4
	var running sync.WaitGroup
	defer running.Wait()
	slots := make(chan struct{}, mostAtOnce)
	for await.Sleep(ctx, time.Duration(a.rand.ExpFloat64()*float64(pause))) {
		slots <- struct{}{}
		op, worker := d.next(a.rand), a.fork(a.client)
		waiting, done := context.WithTimeout(ctx, slow)
		running.Go(func() {
			op.do(ctx, worker)
			<-slots
			done()
		})
		<-waiting.Done()
	}
}
