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

// Limits of what [Fill] has in flight. nats-server drops messages once a stream has 10,000 queued.
const (
	fillMessages = 512
	fillBytes    = 4 << 20
	fillTimeout  = 10 * time.Second
)

// Fill publishes a number of messages as fast as the stream takes them, when a step calls Publish.
// Rate and Repeat have no effect.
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
	w.Label, w.Timeout = cmp.Or(w.Label, "fill"), cmp.Or(w.Timeout, fillTimeout)
	return w.Streams.Setup(ctx, e)
}

// Run implements Workload.
func (w *Fill) Run(ctx context.Context, e *Env) error { return w.Group.Run(ctx, e) }

// Publish publishes the messages, and records a measurement under the workload's name. It gives up
// when all messages in flight have failed, as they do on a stream that is full.
func (w *Fill) Publish(ctx context.Context) error {
	if len(w.Members) == 0 {
		return ErrNotSetUp
	}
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
				if c := w.Members[i]; w.publishOften(ctx, c, w.subjects.nth(n, max(1, w.Spread)), c.value(n)) {
					acked.Add(1)
					failedInRow.Store(0)
				} else {
					failedInRow.Add(1)
				}
			}
		})
	}
	wg.Wait()
	w.Members[0].env.measure(w.Name(), map[string]any{"wanted": float64(w.Messages), "acked": float64(acked.Load()),
		"seconds": time.Since(began).Seconds()})
	return ctx.Err()
}

// measure records figures for [check.Measured].
func (e *Env) measure(name string, figures map[string]any) {
	e.Recorder.Event(history.Event{Kind: check.KindMeasured, Name: name, Data: figures})
}
