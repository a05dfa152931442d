package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/scenarios/internal/base/subject"
)

// This file has the workload that tests message schedules. It only records what it published and what fired, with times
// in nanoseconds since Recorder.Start. The checkers decide afterwards whether each schedule fired once and on time.

// Headers of message schedules.
const (
	scheduleHeader = "Nats-Schedule"
	targetHeader   = "Nats-Schedule-Target"
	firedHeader    = "Nats-Scheduler" // the server sets it on the message that a schedule fires
)

const firedPollInterval = time.Second // interval at which Drain polls for schedules that have not fired

// Schedules publishes scheduled messages, each of which the server must later publish once to another subject of
// the same stream. Every schedule gets its own subjects, because a second schedule on a subject would replace the
// first. It requires nats-server 2.12 or later.
type Schedules struct {
	Stream  string
	Subject string        // the subject of the schedules; must contain a wildcard
	FiresTo string        // the subject of the fired messages; it may have wildcards
	Within  time.Duration // the longest delay until a schedule is due
	Clients int
	Rate    float64 // schedules per second and client, whether or not earlier publishes have finished
	// Copies are streams that mirror or source Stream when Stream is a work queue. They remove messages from Stream,
	// so Drain looks for fired messages in them too.
	Copies []Place

	Group // the clients
}

// A Place is a stream together with the scope in which clients can reach it.
type Place struct {
	Stream string
	Scope  Scope
}

var _ Workload = (*Schedules)(nil)

// Name implements Workload.
func (w *Schedules) Name() string { return "schedules in " + w.Stream }

// Setup implements Workload. It does not change an existing stream.
func (w *Schedules) Setup(ctx context.Context, e *Env) error {
	if err := w.Connect(ctx, e, "schedule", w.Clients); err != nil {
		return err
	}
	c := w.Members[0]
	if err := c.ensureStream(ctx, jetstream.StreamConfig{Name: w.Stream, Replicas: e.defaultReplicas(), AllowRollup: true,
		Subjects: subject.RemoveCovered([]string{w.Subject, w.FiresTo}), AllowMsgSchedules: true}); err != nil {
		return err
	}
	if s, err := c.JS.Stream(ctx, w.Stream); err == nil && !s.CachedInfo().Config.AllowMsgSchedules {
		return fmt.Errorf("%s does not allow schedules: they need nats-server 2.12 or later", w.Stream)
	}
	return nil
}

// Run implements Workload. It does not retry a publish that gets no ack.
func (w *Schedules) Run(ctx context.Context, e *Env) error {
	return w.runOpenLoop(ctx, e, w.Rate, func(c *Client, _, n int) {
		id := c.uniqueID(n)
		token := strings.ReplaceAll(id, ".", "-")
		due := w.pickDueTime(c.RandFor(id))
		firesTo := subject.FillWildcards(w.FiresTo, "due-"+token)
		// Round(0) drops the monotonic clock reading, because the server schedules by the wall clock.
		op := history.Op{Kind: history.Schedule, Target: w.Stream, Key: firesTo, Value: id,
			Due: int64(due.Sub(e.Recorder.Start().Round(0)))}
		m := &nats.Msg{Subject: subject.FillWildcards(w.Subject, "at-"+token), Data: []byte(id), Header: nats.Header{
			scheduleHeader: {"@at " + due.UTC().Format(time.RFC3339Nano)}, targetHeader: {firesTo}}}
		c.Do(ctx, &op, opTimeout, func(ctx context.Context) error {
			return c.store(ctx, &op, w.Stream, m, jetstream.WithMsgID(id))
		})
	})
}

// pickDueTime picks one of the next two multiples of Within/2, as applications tend to schedule at round times.
// Schedules therefore fire in bursts with idle periods in between, which exercises what the server does only when it is
// idle while other schedules are still pending.
func (w *Schedules) pickDueTime(rng *rand.Rand) time.Time {
	period := w.Within / 2
	return time.Now().Truncate(period).Add(period * time.Duration(1+rng.IntN(2)))
}

// Drain implements Workload. It waits until all schedules have fired or are overdue, and reads the stream back. It
// reads Copies last: a message leaves a work queue only after it has been copied, so this order cannot miss one.
func (w *Schedules) Drain(ctx context.Context, e *Env) error {
	c, err := w.Connected()
	if err != nil {
		return err
	}
	_ = pace.Until(ctx, w.Within+check.ScheduleGrace+firedPollInterval, firedPollInterval,
		func(ctx context.Context) error {
			got, _, err := c.readAll(ctx, w.Stream)
			if err == nil && slices.ContainsFunc(got, func(m *message) bool { return m.header().Get(scheduleHeader) != "" }) {
				err = errors.New("some schedules have not fired") // only keeps polling; the checkers report it
			}
			return err
		})
	errs := []error{c.drainSchedules(ctx, w.Stream)}
	for _, p := range w.Copies {
		errs = append(errs, e.In(p.Scope).With(ctx, "reader", func(c *Client) error {
			return c.drainSchedules(ctx, p.Stream)
		}))
	}
	return errors.Join(errs...)
}

// drainSchedules reads a stream back, and records the time at which each fired message was stored.
func (c *Client) drainSchedules(ctx context.Context, stream string) error {
	return c.drain(ctx, check.SchedulesIn(stream) /* name in the history */, stream, func(m *message) history.Item {
		it := history.Item{Key: m.Subject, Value: idOf(m.Data)}
		if m.header().Get(firedHeader) != "" {
			it.Fired = int64(m.Time.Sub(c.env.Recorder.Start()))
		}
		return it
	})
}
