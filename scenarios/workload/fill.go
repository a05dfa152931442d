package workload

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// This file defines the workload that gives a stream a backlog before a test's faults begin. Fill borrows its
// clients, its subjects and the final read-back from the Streams workload, but not its paced publishing.

// Limits on the publishes that [Fill] has in flight. nats-server drops messages once 10,000 are queued for a
// stream.
const (
	fillMessages = 512
	fillBytes    = 4 << 20
	fillTimeout  = 10 * time.Second
)

// Fill publishes a fixed number of messages as fast as the stream accepts them. It is idle until a step calls
// [Fill.Publish]. The embedded Rate and Repeat have no effect.
type Fill struct {
	Streams
	Messages int
	Spread   int // how many different tokens replace each wildcard; 0 means 1
}

var _ Workload = (*Fill)(nil)

// Name implements Workload.
func (w *Fill) Name() string { return "fill of " + w.Target }

// Setup implements Workload.
func (w *Fill) Setup(ctx context.Context, e *Env) error {
	w.Label = cmp.Or(w.Label, "fill")
	w.Timeout = cmp.Or(w.Timeout, fillTimeout)
	return w.Streams.Setup(ctx, e)
}

// Run implements Workload. It bypasses Streams.Run, which would publish at a fixed rate.
func (w *Fill) Run(ctx context.Context, e *Env) error { return w.Group.Run(ctx, e) }

// Publish publishes the messages and records a measurement under the workload's name. It gives up after a whole
// window of consecutive publishes has failed, as happens when the stream is full.
func (w *Fill) Publish(ctx context.Context) error {
	if len(w.Members) == 0 { // Setup connects these clients
		return ErrNotSetUp
	}
	// The window is the number of publishes in flight, each in its own goroutine.
	window := int64(min(fillMessages, max(1, fillBytes/w.PayloadBytes)))
	var next, acked, failedInRow atomic.Int64
	var wg sync.WaitGroup
	began := time.Now()
	for slot := range int(window) {
		i := slot % len(w.Members)
		wg.Go(func() {
			for ctx.Err() == nil && failedInRow.Load() < window {
				n := int(next.Add(1)) - 1
				if n >= w.Messages {
					return
				}
				c := w.Members[i]
				subject := w.subjects.nth(n, max(1, w.Spread))
				if gotAck := w.publishWithRetries(ctx, c, subject, c.uniqueID(n)); gotAck {
					acked.Add(1)
					failedInRow.Store(0)
				} else {
					failedInRow.Add(1)
				}
			}
		})
	}
	wg.Wait()
	w.Members[0].env.recordMeasurement(w.Name(), map[string]any{"wanted": float64(w.Messages),
		"acked": float64(acked.Load()), "seconds": time.Since(began).Seconds()})
	return ctx.Err()
}

// recordMeasurement records figures for [check.Measured].
func (e *Env) recordMeasurement(name string, figures map[string]any) {
	e.Recorder.Event(history.Event{Kind: check.KindMeasured, Name: name, Data: figures})
}
