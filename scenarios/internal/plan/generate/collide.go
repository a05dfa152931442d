package generate

import (
	"context"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/base/await"
)

// A collision provokes races in the server: several actors (test clients) start random operations on the same object at
// nearly the same time, such as a purge and the deletion of a consumer.

// collisionTarget makes the actors of a collision pick the same stream and the same objects within it.
type collisionTarget struct {
	stream string // the name of the stream
	index  int    // selects the same element, modulo the length, from any list of consumers or keys; see pickTarget
}

// collide starts two or three operations on the same stream or consumer within at most 30 ms, each from a random
// client. It ignores the operations' weights, so that rare operations, which are the most prone to races, collide as
// often as common ones.
func (a *actor) collide(ctx context.Context, operations []operation) {
	s, _ := a.randomStream(everyStream)
	common := &collisionTarget{stream: s.Name, index: a.rand.Int()}
	within := oneOf(a, time.Nanosecond, 100*time.Microsecond, time.Millisecond, 5*time.Millisecond, 30*time.Millisecond)
	op := pick(a.rand, operations)
	var wg sync.WaitGroup
	for range 2 + a.rand.IntN(2) {
		racer := a.fork(pick(a.rand, a.actors).client)
		racer.collision = common
		if !a.oneIn(4) { // otherwise the operation races with itself
			op = pick(a.rand, operations)
		}
		do := op.do
		delay := time.Duration(a.rand.Int64N(int64(within)))
		wg.Go(func() {
			if await.Sleep(ctx, delay) {
				do(ctx, racer)
			}
		})
	}
	wg.Wait()
}
