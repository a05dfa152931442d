package engine

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/unibus/unibus/scenarios/internal/base/queue"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
	"github.com/unibus/unibus/sut/base/await"
)

// This file schedules a scenario's steps. Most steps run one after another. Consecutive steps that have a start
// time (StepSpec.At) form a timeline, on which they can overlap.
//
// A timeline is split into lanes that run concurrently. Injecting or healing a fault can take longer than planned,
// so start times alone could reorder faults, or overlap two faults that were planned apart. A lane therefore also
// waits for the lanes that it depends on; see dependencies.
//
// A step's label names it, and Spec.Of refers to an earlier step's label to reuse its victims (the nodes that it
// hit) or to heal it. A fault with a duration consists of three steps: inject, hold and heal. The last two have
// follows set.

// runAllSteps runs the scenario's steps, and reports whether all of them succeeded.
//
// Creating and starting a cluster is CPU-intensive, so concurrent runs take turns at it (see package queue). This
// run's turn ends after the leading start, mark and converge steps.
func (r *Run) runAllSteps(ctx context.Context) bool {
	startupSteps := countLeading(r.Steps, func(s Step) bool {
		return s.Spec.At == nil && (s.Spec.Verb == verb.Start || s.Kind == KindMark || s.Kind == KindConverge)
	})
	ok := r.runInOrder(ctx, r.Steps[:startupSteps])
	queue.EndTurn(ctx)
	if !ok {
		return false
	}
	return r.runInOrder(ctx, r.Steps[startupSteps:])
}

// runInOrder runs steps and timelines one after another, and reports whether all of them succeeded.
func (r *Run) runInOrder(ctx context.Context, rest []Step) bool {
	for len(rest) > 0 {
		timed := countLeading(rest, func(s Step) bool { return s.Spec.At != nil })
		var ok bool
		if timed > 0 {
			ok = r.runTimeline(ctx, rest[:timed])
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

// countLeading returns the number of leading steps that match.
func countLeading(steps []Step, match func(Step) bool) int {
	if i := slices.IndexFunc(steps, func(s Step) bool { return !match(s) }); i >= 0 {
		return i
	}
	return len(steps)
}

// A lane is a step on a timeline, together with the steps that belong to it: for a fault, the hold and the heal.
type lane struct {
	steps []Step
	// applied is closed after the lane's first step, and ended after its last step. Both are also closed if the lane
	// fails or is skipped, so that no other lane waits forever.
	applied, ended chan struct{}
}

func lanesOf(steps []Step) (lanes []lane) {
	for len(steps) > 0 {
		n := 1 + countLeading(steps[1:], func(s Step) bool { return s.follows })
		lanes = append(lanes, lane{steps: steps[:n], applied: make(chan struct{}), ended: make(chan struct{})})
		steps = steps[n:]
	}
	return lanes
}

func (l lane) begin() time.Duration { return time.Duration(*l.steps[0].Spec.At) }

func (l lane) end() time.Duration { return time.Duration(*l.steps[len(l.steps)-1].Spec.At) }

// healsItself reports whether the lane is a fault that selects its own victims and includes its own heal step.
func (l lane) healsItself() bool { return len(l.steps) > 1 && l.steps[0].Spec.Of == "" }

// dependencies returns the channels that lanes[i] must wait for, in addition to its start time:
//
//   - A step that refers to an earlier step's label waits until that step has been applied.
//   - Self-healing faults with the same start time are injected in the order in which they are listed.
//   - A self-healing fault waits for every earlier one that was planned to be healed by its start time.
func dependencies(lanes []lane, i int) (all []chan struct{}) {
	l := lanes[i]
	for k, other := range lanes {
		first := other.steps[0]
		selectsNodes := first.Kind == KindInject || first.Spec.Verb == verb.Choose
		referenced := selectsNodes && first.Spec.Label == l.steps[0].Spec.Of
		bothSelfHealing := l.healsItself() && other.healsItself()
		sameStart := bothSelfHealing && other.begin() == l.begin()
		switch {
		case k < i && (referenced || sameStart):
			all = append(all, other.applied)
		case bothSelfHealing && other.begin() < l.begin() && other.end() <= l.begin():
			all = append(all, other.ended)
		}
	}
	return all
}

// runTimeline runs each lane in its own goroutine, so that a slow lane delays only the lanes that depend on it.
// After a lane has failed, no further lane starts. It reports whether all lanes succeeded.
//
//	0s   inject ── hold ───────────── heal
//	2s        inject ── hold ── heal
//	3s             edit-stream ───────────────
func (r *Run) runTimeline(ctx context.Context, steps []Step) bool {
	pending, abort := context.WithCancel(ctx) // aborting stops only the lanes that have not started
	defer abort()
	began := time.Now() // start times count from here
	lanes := lanesOf(steps)
	var wg sync.WaitGroup
	for i, l := range lanes {
		wg.Go(func() {
			defer close(l.ended)
			await.Sleep(pending, time.Until(began.Add(l.begin())))
			for _, done := range dependencies(lanes, i) {
				<-done
			}
			if pending.Err() != nil {
				close(l.applied)
				return
			}
			r.runLane(ctx, l, abort)
		})
	}
	wg.Wait()
	if ctx.Err() != nil { // lanes that never started have not recorded the interruption
		r.fail("follow the time line", interrupted(ctx))
	}
	return pending.Err() == nil
}

// runLane runs a lane's steps until one fails. On a failure it calls abort before it closes l.applied, so that the
// waiting lanes see the failure and do not start.
func (r *Run) runLane(ctx context.Context, l lane, abort func()) {
	applied := sync.OnceFunc(func() { close(l.applied) })
	defer applied()
	for _, s := range l.steps {
		if !r.step(ctx, s) {
			abort()
			return
		}
		applied()
	}
}
