package engine

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/unibus/unibus/scenarios/internal/base/queue"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
	"github.com/unibus/unibus/sut/await"
)

// allSteps reports whether every step ran.
func (r *Run) allSteps(ctx context.Context) bool {
	firstStart := prefix(r.Steps, func(s Step) bool {
		return s.Spec.At == nil && (s.Spec.Verb == verb.Start || s.Kind == KindMark || s.Kind == KindConverge)
	})
	ok := r.inOrder(ctx, r.Steps[:firstStart])
	queue.EndTurn(ctx) // the one in which the cluster was created
	if !ok {
		return false
	}
	return r.inOrder(ctx, r.Steps[firstStart:])
}

func (r *Run) inOrder(ctx context.Context, rest []Step) bool {
	for len(rest) > 0 {
		timed := prefix(rest, func(s Step) bool { return s.Spec.At != nil })
		var ok bool
		if timed > 0 {
			ok = r.timeLine(ctx, rest[:timed])
		} else {
			ok = r.step(ctx, rest[0])
		}
		if !ok {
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

// A lane is a step on a time line, together with those that follow it: a fault is held and healed.
type lane struct {
	steps      []Step
	hit, ended chan struct{} // closed after the first step and after the last one, or instead of them
}

func lanesOf(steps []Step) (lanes []lane) {
	for len(steps) > 0 {
		n := 1 + prefix(steps[1:], func(s Step) bool { return s.follows })
		lanes, steps = append(lanes, lane{steps[:n], make(chan struct{}), make(chan struct{})}), steps[n:]
	}
	return lanes
}

func (l lane) begin() time.Duration { return time.Duration(*l.steps[0].Spec.At) }

func (l lane) end() time.Duration { return time.Duration(*l.steps[len(l.steps)-1].Spec.At) }

// healsItself reports whether the lane is a fault with its own victims and its own end.
func (l lane) healsItself() bool { return len(l.steps) > 1 && l.steps[0].Spec.Of == "" }

// awaited lists what a lane waits for, besides its time. A step that refers to another one waits until
// that has hit its nodes. Faults keep their planned order: those with one time begin as they are
// listed, and none begins before one is healed that was to end by then.
func awaited(lanes []lane, i int) (all []chan struct{}) {
	l := lanes[i]
	for k, other := range lanes {
		first, both := other.steps[0], l.healsItself() && other.healsItself()
		names := first.Kind == KindInject || first.Spec.Verb == verb.Choose
		switch {
		case k < i && names && first.Spec.Label == l.steps[0].Spec.Of, k < i && both && other.begin() == l.begin():
			all = append(all, other.hit)
		case both && other.begin() < l.begin() && other.end() <= l.begin():
			all = append(all, other.ended)
		}
	}
	return all
}

// timeLine runs each lane in a goroutine of its own, so that a slow one delays only those that
// depend on it. No lane begins after one has failed.
//
//	0s   inject ── hold ───────────── heal
//	2s        inject ── hold ── heal
//	3s             edit-stream ───────────────
func (r *Run) timeLine(ctx context.Context, steps []Step) bool {
	pending, abort := context.WithCancel(ctx)
	defer abort()
	began, lanes := time.Now(), lanesOf(steps)
	var wg sync.WaitGroup
	for i, l := range lanes {
		wg.Go(func() {
			defer close(l.ended)
			await.Sleep(pending, time.Until(began.Add(l.begin())))
			for _, done := range awaited(lanes, i) {
				<-done
			}
			if pending.Err() != nil {
				close(l.hit)
				return
			}
			r.runLane(ctx, l, abort)
		})
	}
	wg.Wait()
	if ctx.Err() != nil { // a lane that had not begun has recorded nothing
		r.fail("follow the time line", interrupted(ctx))
	}
	return pending.Err() == nil
}

// runLane runs the steps of a lane until one fails. It aborts before it lets the waiting lanes go on.
func (r *Run) runLane(ctx context.Context, l lane, abort func()) {
	hit := sync.OnceFunc(func() { close(l.hit) })
	defer hit()
	for _, s := range l.steps {
		if !r.step(ctx, s) {
			abort()
			return
		}
		hit()
	}
}
