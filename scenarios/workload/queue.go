package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
)

// WorkQueue is publishers of jobs, and workers that share the only consumer of a work-queue stream.
// A job leaves the stream when its ack is confirmed.
type WorkQueue struct {
	Target   string   // the stream; "" means "JOBS"
	Subjects []string // of the stream; nil means its name in lower case, and ".>"
	Clients  int      // publishers, and as many workers of each consumer; 0 means 3
	Rate     float64  // jobs a second and publisher, open loop; 0 means 5
	// Consumers are durable consumers that each get every job. The stream has interest retention: a
	// job leaves it when all have confirmed an ack. nil means one consumer and a work queue.
	Consumers []string
	// Priorities say which clients of a consumer get jobs, by its name. Without an entry all do.
	Priorities map[string]Priority
	MaxMsgs    int // the stream refuses jobs while it has so many; 0 means no limit
	// Repeat is the share of acknowledged jobs that another publisher publishes again seconds later.
	// Workers have done most of them by then.
	Repeat float64
	Refusals

	jobs    *Streams
	workers []*PullConsumer
}

var _ Workload = (*WorkQueue)(nil)

// Name implements Workload.
func (w *WorkQueue) Name() string { return "work queue " + cmp.Or(w.Target, "JOBS") }

// Setup implements Workload.
func (w *WorkQueue) Setup(ctx context.Context, e *Env) error {
	w.Target = cmp.Or(w.Target, "JOBS")
	label := strings.ToLower(w.Target)
	if len(w.Subjects) == 0 {
		w.Subjects = []string{label + ".>"}
	}
	w.jobs = &Streams{Label: label, Target: w.Target, Subjects: w.Subjects, Publishers: w.Clients,
		Rate: cmp.Or(w.Rate, 5), Repeat: w.Repeat, neverRetry: true, within: jobRepeated, adjust: w.configure}
	if err := w.jobs.Setup(ctx, e); err != nil {
		return err
	}
	names := w.Consumers
	if len(names) == 0 {
		names = []string{""}
	}
	for _, name := range names {
		c := &PullConsumer{Target: w.Target, Clients: w.Clients, name: name, refusals: w.Refusals,
			priority: w.Priorities[name]}
		w.workers = append(w.workers, c)
		if err := c.setup(ctx, e, cmp.Or(name, "worker")); err != nil {
			return err
		}
	}
	return nil
}

func (w *WorkQueue) configure(cfg *jetstream.StreamConfig) {
	cfg.Retention = jetstream.WorkQueuePolicy
	if len(w.Consumers) > 0 {
		cfg.Retention = jetstream.InterestPolicy
	}
	if w.MaxMsgs > 0 {
		cfg.MaxMsgs, cfg.Discard = int64(w.MaxMsgs), jetstream.DiscardNew
	}
}

// Run implements Workload. The workers end after the publishers, and then have nothing to wait for
// but the jobs that are stored.
func (w *WorkQueue) Run(ctx context.Context, e *Env) error {
	if w.workers == nil {
		return ErrNotSetUp
	}
	working, stop := context.WithCancel(context.WithoutCancel(ctx))
	defer stop()
	done := make(chan error, len(w.workers))
	for _, c := range w.workers {
		go func() { done <- c.Run(working, e) }()
	}
	err := w.jobs.Run(ctx, e)
	stop()
	for range w.workers {
		err = errors.Join(err, <-done)
	}
	return err
}

// Pause pauses one of the consumers, and waits until the consumer's leader reports it. The answer to
// the request alone proves little: nats-server 2.15.2 sends it before the meta group has stored the
// pause, and a kill of the meta leader then delays or loses it.
func (w *WorkQueue) Pause(ctx context.Context, consumer string, d time.Duration) error {
	c, err := w.jobs.Connected()
	if err != nil {
		return err
	}
	err = pace.Until(ctx, createWait, createEvery, func(ctx context.Context) error {
		op := history.Op{Kind: history.Pause, Target: w.Target, Key: consumer, Value: d.String()}
		until := time.Now().Add(d)
		c.Do(ctx, &op, opTimeout, func(ctx context.Context) error {
			if _, err = c.JS.PauseConsumer(ctx, w.Target, consumer, until); err == nil {
				err = w.waitPaused(ctx, c, consumer)
			}
			return err
		})
		return err
	})
	if err != nil {
		return fmt.Errorf("pause a consumer of %s: %w", w.Target, err)
	}
	return nil
}

func (w *WorkQueue) waitPaused(ctx context.Context, c *Client, consumer string) error {
	return pace.Until(ctx, opTimeout, consumerRetry, func(ctx context.Context) error {
		info, err := c.JS.Consumer(ctx, w.Target, consumer)
		if err == nil && !info.CachedInfo().Paused {
			err = fmt.Errorf("%s is not paused", consumer)
		}
		return err
	})
}

// Drain implements Workload: it waits for the workers until a timeout, and reads the remaining
// jobs.
func (w *WorkQueue) Drain(ctx context.Context, e *Env) error {
	if w.workers == nil {
		return ErrNotSetUp
	}
	var err error
	for _, c := range w.workers {
		err = errors.Join(err, c.Drain(ctx, e))
	}
	return errors.Join(err, w.jobs.Drain(ctx, e))
}

// Close implements Workload.
func (w *WorkQueue) Close() {
	for _, c := range w.workers {
		c.Close()
	}
	if w.jobs != nil {
		w.jobs.Close()
	}
}
