package workload

import (
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
)

// Rescaled publishes like [Streams], to a stream that gets one and all replicas in turn.
type Rescaled struct {
	Streams

	one bool // the stream has one replica, or is about to
}

// rescaleWithin is the longest time between two changes.
const rescaleWithin = 2 * time.Second

// Setup implements Workload. It does not change an existing stream.
func (w *Rescaled) Setup(ctx context.Context, e *Env) error {
	w.Replicas, w.one = 1, true
	return w.Streams.Setup(ctx, e)
}

// Run implements Workload.
func (w *Rescaled) Run(ctx context.Context, e *Env) error {
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		rng := w.Members[0].RandFor("replicas")
		for await.Sleep(ctx, time.Duration(rng.Int64N(int64(rescaleWithin)))) {
			if w.rescale(ctx, e, !w.one) == nil {
				w.one = !w.one
			}
		}
	}()
	defer func() { <-stopped }()
	return w.Streams.Run(ctx, e)
}

func (w *Rescaled) rescale(ctx context.Context, e *Env, one bool) error {
	c, err := w.Connected()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, APITimeout)
	defer cancel()
	if one {
		return c.setReplicas(ctx, w.Target, 1)
	}
	return c.setReplicas(ctx, w.Target, e.defaultReplicas())
}

// Drain implements Workload.
func (w *Rescaled) Drain(ctx context.Context, e *Env) error {
	err := w.Members[0].ensure(ctx, w.Target, func(context.Context) error { return jetstream.ErrStreamNotFound })
	if err != nil {
		return fmt.Errorf("wait for the replicas of %s: %w", w.Target, err)
	}
	return w.Streams.Drain(ctx, e)
}
