package engine

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/unibus/unibus/scenarios/internal/verb"
	"github.com/unibus/unibus/sut/await"
)

// allSteps reports whether every step ran.
func (r *Run) allSteps(ctx context.Context) bool {
	for rest := r.Steps; len(rest) > 0; {
		timed := prefix(rest, func(s Step) bool { return s.Spec.At != nil })
		if timed > 0 && !r.timeLine(ctx, rest[:timed]) || timed == 0 && !r.step(ctx, rest[0]) {
			return false
		}
		rest = rest[max(1, timed):]
	}
	return true
}

// prefix counts the steps at the beginning that match.
func prefix(steps []Step, match func(Step) bool) int {
	if i := slices.IndexFunc(steps, func(s Step) bool { return !match(s) }); i >= 0 {
		return i
	}
	return len(steps)
}

// timeLine runs each lane in a goroutine of its own, so that a slow one delays no other. A step
// that refers to another one waits until that has hit its nodes. No lane begins after one has
// failed.
//
//	0s   inject ── hold ───────────── heal
//	2s        inject ── hold ── heal
//	3s             edit-stream ───────────────
func (r *Run) timeLine(ctx context.Context, steps []Step) bool {
	pending, abort := context.WithCancel(ctx)
	defer abort()
	began, hit := time.Now(), map[string]chan struct{}{} // by label
	var wg sync.WaitGroup
	for len(steps) > 0 {
		lane := steps[:1+prefix(steps[1:], func(s Step) bool { return s.follows })]
		steps = steps[len(lane):]
		first := lane[0].Spec
		earlier, done := hit[first.Of], make(chan struct{})
		if lane[0].Kind == KindInject || first.Verb == verb.Choose {
			hit[first.Label] = done
		}
		wg.Go(func() {
			await.Sleep(pending, time.Until(began.Add(time.Duration(*first.At))))
			if earlier != nil {
				<-earlier
			}
			ok := pending.Err() == nil && r.step(ctx, lane[0])
			if !ok {
				abort()
			}
			close(done)
			if ok && slices.ContainsFunc(lane[1:], func(s Step) bool { return !r.step(ctx, s) }) {
				abort()
			}
		})
	}
	wg.Wait()
	if ctx.Err() != nil { // a lane that had not begun has recorded nothing
		r.fail("follow the time line", interrupted(ctx))
	}
	return pending.Err() == nil
}
