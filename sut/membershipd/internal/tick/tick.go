// Package tick aligns a node's periodic tasks so that they run at the same instants.
//
// Waking an idle process costs more than most of these tasks do. Ticks therefore fall on wall clock multiples of their
// interval, so that tasks with intervals of 250 ms and 1 s, for example, share a wake-up. Nodes with synchronized
// clocks also tick together, which lets Raft commit their health probes in one batch. A clock that is wrong or jumps
// only shifts the ticks: no wait is longer than its interval.
package tick

import (
	"context"
	"time"

	"github.com/unibus/unibus/sut/base/await"
)

// Next returns the time until the next tick.
func Next(interval time.Duration) time.Duration { return untilNextTick(time.Now(), interval) }

func untilNextTick(t time.Time, interval time.Duration) time.Duration {
	return interval - t.Sub(t.Truncate(interval))
}

// Wait waits for the next tick. It returns false if ctx ended first.
func Wait(ctx context.Context, interval time.Duration) bool { return await.Sleep(ctx, Next(interval)) }

// WaitHalfway waits for the next instant halfway between two ticks.
func WaitHalfway(ctx context.Context, interval time.Duration) bool {
	return await.Sleep(ctx, untilNextTick(time.Now().Add(interval/2), interval))
}

// Every returns a channel that ticks until ctx ends. Like [time.Ticker], it keeps one tick for a busy receiver.
func Every(ctx context.Context, interval time.Duration) <-chan struct{} {
	ticks := NewSignal()
	go func() {
		for Wait(ctx, interval) {
			ticks.Send()
		}
	}()
	return ticks
}
