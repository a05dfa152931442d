package workload

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
)

// durableCount is how many consumers [Durables] creates.
const durableCount = 3

// Durables is a client that creates durable consumers of an empty stream, and then updates them in
// turn. It repeats each request until it succeeds, as an application does at its start.
type Durables struct {
	Target string  // the stream
	Rate   float64 // requests a second

	confirmed int // requests
	Group
}

var _ Workload = (*Durables)(nil)

// Name implements Workload.
func (w *Durables) Name() string { return "durable consumers of " + w.Target }

// Setup implements Workload.
func (w *Durables) Setup(ctx context.Context, e *Env) error {
	if err := w.Connect(ctx, e, "durables", 1); err != nil {
		return err
	}
	return w.Members[0].ensureStream(ctx, jetstream.StreamConfig{Name: w.Target, Replicas: e.defaultReplicas()})
}

func durableName(request int) string { return fmt.Sprintf("reader-%d", request%durableCount) }

// Run implements Workload.
func (w *Durables) Run(ctx context.Context, e *Env) error {
	return w.Each(ctx, e, func(c *Client, _ int) int {
		return pace.Closed(ctx, e.Pacer(w.Rate), func(int) {
			op := history.Op{Kind: history.Make, Target: w.Target, Key: durableName(w.confirmed), Value: c.uniqueID(w.confirmed)}
			if c.Do(ctx, &op, opTimeout, func(ctx context.Context) error {
				_, err := c.JS.CreateOrUpdateConsumer(ctx, w.Target,
					jetstream.ConsumerConfig{Durable: op.Key, Description: op.Value})
				return err
			}) == history.OK {
				w.confirmed++
			}
		})
	})
}

// Drain implements Workload. It counts the consumers that were created and do not answer, and fails if
// there is one.
func (w *Durables) Drain(ctx context.Context, e *Env) error {
	c, err := w.Connected()
	if err != nil {
		return err
	}
	var errs []error
	for i := range min(w.confirmed, durableCount) {
		err := pace.Until(ctx, describeTimeout, inspectEvery, func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, APITimeout)
			defer cancel()
			_, err := c.JS.Consumer(ctx, w.Target, durableName(i))
			return err
		})
		if err != nil {
			errs = append(errs, fmt.Errorf("ask for the consumer %s: %w", durableName(i), err))
		}
	}
	e.recordMeasurement(w.Name(),
		map[string]any{"created": float64(min(w.confirmed, durableCount)), "missing": float64(len(errs))})
	return errors.Join(errs...)
}
