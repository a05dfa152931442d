package generate

import (
	"context"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/await"
)

// focus makes the actors of a collision work on the same objects.
type focus struct {
	stream string
	index  int // see choose
}

// collide has two or three clients start an operation on one stream or consumer, at nearly the same
// instant. Each kind of operation is as likely as any other: the rare ones have the races.
func (a *actor) collide(ctx context.Context, operations []operation) {
	s, _ := a.anyStream(every)
	common := &focus{stream: s.Name, index: a.rand.Int()}
	within := among(a, 1, 100*time.Microsecond, time.Millisecond, 5*time.Millisecond, 30*time.Millisecond)
	op := pick(a.rand, operations)
	var wg sync.WaitGroup
	for range 2 + a.rand.IntN(2) {
		rival := a.fork(pick(a.rand, a.actors).client)
		rival.focus = common
		if !a.oneIn(4) { // otherwise the operation meets itself
			op = pick(a.rand, operations)
		}
		do, delay := op.do, time.Duration(a.rand.Int64N(int64(within)))
		wg.Go(func() {
			if await.Sleep(ctx, delay) {
				do(ctx, rival)
			}
		})
	}
	wg.Wait()
}
