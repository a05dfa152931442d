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
	"github.com/unibus/unibus/scenarios/internal/base/subject"
	"github.com/unibus/unibus/scenarios/workload/pace"
)

// Headers of message schedules.
const (
	scheduleHeader = "Nats-Schedule"
	targetHeader   = "Nats-Schedule-Target"
	firedHeader    = "Nats-Scheduler" // the server sets it on the message that a schedule fires
)

const firedEvery = time.Second // between two looks for schedules that have not fired

// Schedules publishes messages that the server is to publish again later, once, to another subject of
// the stream. Each has subjects of its own: a second schedule on a subject would replace the first.
// It needs nats-server 2.12.
type Schedules struct {
	Stream  string
	Subject string // of the schedules; it has a wildcard
	FiresTo string // the subject of the fired messages; it may have wildcards
	Within  time.Duration
	Clients int
	Rate    float64 // schedules a second and client, open loop
	// Copies are streams that take messages away from Stream, which is a work queue. Fired messages are
	// looked for in them too.
	Copies []Place

	Group
}

// Place is a stream, and where clients reach it.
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
	if err := c.ensureStream(ctx, jetstream.StreamConfig{Name: w.Stream, Replicas: e.replicas(), AllowRollup: true,
		Subjects: subject.Broadest([]string{w.Subject, w.FiresTo}), AllowMsgSchedules: true}); err != nil {
		return err
	}
	if s, err := c.JS.Stream(ctx, w.Stream); err == nil && !s.CachedInfo().Config.AllowMsgSchedules {
		return fmt.Errorf("%s does not allow schedules: they need nats-server 2.12 or later", w.Stream)
	}
	return nil
}

// Run implements Workload. A schedule without an ack is not published again.
func (w *Schedules) Run(ctx context.Context, e *Env) error {
	return w.open(ctx, e, w.Rate, func(c *Client, _, n int) {
		id := c.value(n)
		token := strings.ReplaceAll(id, ".", "-")
		due := w.due(c.RandFor(id))
		op := history.Op{Kind: history.Schedule, Target: w.Stream, Key: subject.Fill(w.FiresTo, "due-"+token), Value: id,
			Due: int64(due.Sub(e.Recorder.Start().Round(0)))}
		m := &nats.Msg{Subject: subject.Fill(w.Subject, "at-"+token), Data: []byte(id), Header: nats.Header{
			scheduleHeader: {"@at " + due.UTC().Format(time.RFC3339Nano)}, targetHeader: {op.Key}}}
		c.Do(ctx, &op, opTimeout, func(ctx context.Context) error {
			return c.store(ctx, &op, w.Stream, m, jetstream.WithMsgID(id))
		})
	})
}

// due is one of the next two round times, as the timers of applications are. Schedules thus fire in
// bursts, and the server does what it does only in a pause while others still wait.
func (w *Schedules) due(rng *rand.Rand) time.Time {
	period := w.Within / 2
	return time.Now().Truncate(period).Add(period * time.Duration(1+rng.IntN(2)))
}

// Drain implements Workload. It waits until no schedule is left or all are overdue, and reads the
// stream back. The copies come last: a message leaves a work queue only once a copy has it.
func (w *Schedules) Drain(ctx context.Context, e *Env) error {
	c, err := w.Connected()
	if err != nil {
		return err
	}
	_ = pace.Until(ctx, w.Within+check.ScheduleGrace+firedEvery, firedEvery, func(ctx context.Context) error {
		got, _, err := c.readAll(ctx, w.Stream)
		if err == nil && slices.ContainsFunc(got, func(m *message) bool { return m.header().Get(scheduleHeader) != "" }) {
			err = errors.New("some schedules have not fired") // claims judge that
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

// drainSchedules reads a stream back. Only the fired messages get a time.
func (c *Client) drainSchedules(ctx context.Context, stream string) error {
	return c.drain(ctx, check.SchedulesIn(stream), stream, func(m *message) history.Item {
		it := history.Item{Key: m.Subject, Value: idOf(m.Data)}
		if m.header().Get(firedHeader) != "" {
			it.Fired = int64(m.Time.Sub(c.env.Recorder.Start()))
		}
		return it
	})
}
