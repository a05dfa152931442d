// Package tick makes the periodic tasks of a node run at the same instants.
//
// Waking an idle process costs more than most of these tasks do. So ticks fall on multiples of their
// interval by the wall clock, and tasks whose intervals divide each other share a wake-up. Nodes with
// synchronized clocks also share theirs, and Raft commits their probes together. A clock that is wrong
// or jumps only shifts the ticks: no wait is longer than its interval.
package tick

import (
	"context"
	"time"

	"github.com/unibus/unibus/sut/await"
)

// Next returns the time until the next tick.
func Next(interval time.Duration) time.Duration { return after(time.Now(), interval) }

func after(t time.Time, interval time.Duration) time.Duration {
	return interval - t.Sub(t.Truncate(interval))
}

// Wait waits for the next tick. It returns false if ctx ended first.
func Wait(ctx context.Context, interval time.Duration) bool { return await.Sleep(ctx, Next(interval)) }

// WaitBetween waits for the next instant halfway between two ticks.
func WaitBetween(ctx context.Context, interval time.Duration) bool {
	return await.Sleep(ctx, after(time.Now().Add(interval/2), interval))
}

// Every ticks until ctx ends. Like [time.Ticker] it keeps one tick for a receiver that is busy.
func Every(ctx context.Context, interval time.Duration) <-chan struct{} {
	ticks := NewSignal()
	go func() {
		for Wait(ctx, interval) {
			ticks.Send()
		}
	}()
	return ticks
}
