package workload

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/workload/pace"
	"github.com/unibus/unibus/sut/await"
)

// Observed is a stream that is judged by its own configuration.
type Observed struct {
	Target string // in the record
	Scope  Scope
	Use    history.Use
	// DescribeOnly is for a stream whose workload reads it back and judges its messages.
	DescribeOnly bool
	// Operated says that a step of the plan acts on the stream, and so may remove its messages.
	Operated bool
}

// Observe returns the clients that record what checkers need to judge streams by their
// configurations. List them behind all other workloads. Each step of the end has the time limit of
// one workload:
//
//	start  describe streams and consumers
//	run    take inventories; look up messages that expire, and the last one of each copy;
//	       probe the subjects after each edit
//	end    read the consumers, and wait for copies ─> wait for removals ─> describe, read back
//	       ─> probe the subjects, and see the last messages expire
func Observe(streams []Observed) []Workload {
	o := &observers{}
	for _, s := range streams {
		o.all = append(o.all, &observer{Observed: s, group: o})
	}
	return []Workload{
		&ending{o, "the end of consumers and copies", (*observer).catchUp},
		&ending{o, "the removal of acknowledged messages", (*observer).awaitRemoval},
		&ending{o, "all streams", (*observer).readBack},
		o,
	}
}

// observers has one observer for each stream. Those of one scope share a client, which connects
// only when it is needed: the account may have few connections.
type observers struct {
	all []*observer
	env *Env

	mu      sync.Mutex
	clients map[Scope]*Client
}

// observer watches one stream.
type observer struct {
	Observed
	group     *observers
	c         *Client // see connect
	config    jetstream.StreamConfig
	readers   []*Consume
	expiring  []expiry  // acked messages with a TTL
	seenOps   int       // how many operations of the record expiring covers
	restarted bool      // a fault has ended a node
	counted   time.Time // when the last inventory was taken
}

// Name implements Workload.
func (w *observers) Name() string { return "observers of streams" }

// Setup implements Workload.
func (w *observers) Setup(ctx context.Context, e *Env) error {
	defer w.Close()
	w.env = e
	return w.each(ctx, func(o *observer, ctx context.Context) error {
		o.Use.Group, o.Use.AllFiles = o.c.env.Group(o.Use.Name), true
		o.awaitLinks(ctx)
		o.describe(ctx, DescribedFirst)
		o.takeInventory(ctx)
		return ctx.Err()
	})
}

// Run implements Workload.
func (w *observers) Run(ctx context.Context, _ *Env) error {
	var wg sync.WaitGroup
	for _, o := range w.all {
		wg.Go(func() { o.watch(ctx) })
	}
	wg.Wait()
	return nil
}

// Close implements Workload.
func (w *observers) Close() {
	for _, o := range w.all {
		o.stopReading()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, c := range w.clients {
		c.Close()
	}
	w.clients = nil
}

func (o *observer) stopReading() {
	for _, r := range o.readers {
		r.end()
	}
}

// connect gives the observer an open client.
func (o *observer) connect(ctx context.Context) error {
	w := o.group
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.clients[o.Scope] == nil {
		var g Group
		if err := g.Connect(ctx, w.env.In(o.Scope), "observer", 1); err != nil {
			return err
		}
		if w.clients == nil {
			w.clients = map[Scope]*Client{}
		}
		w.clients[o.Scope] = g.Members[0]
	}
	o.c = w.clients[o.Scope]
	return nil
}

// Drain implements Workload.
func (w *observers) Drain(ctx context.Context, _ *Env) error {
	return w.each(ctx, func(o *observer, ctx context.Context) error {
		return errors.Join(o.probeAll(ctx), o.awaitExpiry(ctx))
	})
}

// each calls f for all streams at the same time.
func (w *observers) each(ctx context.Context, f func(*observer, context.Context) error) error {
	errs := make([]error, len(w.all))
	var wg sync.WaitGroup
	for i, o := range w.all {
		wg.Go(func() {
			err := o.connect(ctx)
			if err == nil {
				err = f(o, ctx)
			}
			if err != nil {
				errs[i] = fmt.Errorf("%s: %w", o.Target, err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// ending is one step of the observers after the other clients have stopped.
type ending struct {
	observers *observers
	name      string
	step      func(*observer, context.Context) error
}

func (w *ending) Name() string                      { return w.name }
func (w *ending) Setup(context.Context, *Env) error { return nil }
func (w *ending) Run(context.Context, *Env) error   { return nil }
func (w *ending) Close()                            {}
func (w *ending) Drain(ctx context.Context, _ *Env) error {
	return w.observers.each(ctx, w.step)
}

// describe records the stream with its consumers. It returns whether the stream exists.
func (o *observer) describe(ctx context.Context, name string) bool {
	m := o.c.describe(ctx, o.Use.Name, describeWithin)
	m.Target, m.Use = o.Target, &o.Use
	_ = json.Unmarshal([]byte(m.Config), &o.config) // there is none without an answer
	if m.Status == history.StreamFound && !o.DescribeOnly {
		if err := pace.Until(ctx, describeWithin, inspectEvery, func(ctx context.Context) (err error) {
			m.Consumers, err = o.consumers(ctx)
			return err
		}); err != nil && m.Consumers == nil {
			m.Status, m.Err = history.StreamSilence, Shorten(err.Error())
		}
	}
	_, m.Healthz = o.c.env.HealthStatus(ctx)
	o.c.env.Recorder.Event(history.MetadataEvent(name, m))
	return m.Status != history.StreamAbsent
}

// consumers describes the stream's consumers. After an error they have all names, or are nil.
func (o *observer) consumers(ctx context.Context) (all []history.ConsumerState, err error) {
	list, cancel := context.WithTimeout(ctx, APITimeout)
	defer cancel()
	s, err := o.c.JS.Stream(list, o.Use.Name)
	if err != nil {
		return nil, err
	}
	var names []string
	lister := s.ConsumerNames(list)
	for name := range lister.Name() {
		names = append(names, name)
	}
	if err := lister.Err(); err != nil {
		return nil, err
	}
	slices.Sort(names)
	for _, name := range names {
		info, failed := o.c.consumerInfo(ctx, o.Use.Name, name)
		switch {
		case errors.Is(failed, errNoConsumer):
		case failed != nil:
			all, err = append(all, history.ConsumerState{Name: name}), failed
		default:
			all = append(all, history.ConsumerState{Name: name, Config: string(info.Raw), Pending: info.Pending,
				AckPending: info.AckPending, Paused: info.Paused, AckFloor: info.AckFloor.Seq, Idle: info.Delivered.Seq == 0})
		}
	}
	return all, err
}

// readBack describes the stream, and records its messages unless its workload has just done so.
func (o *observer) readBack(ctx context.Context) error {
	exists := o.describe(ctx, DescribedLast)
	defer o.stopReading()
	if !exists || o.DescribeOnly {
		return nil
	}
	st, err := o.c.steadyState(ctx, o.Use.Name)
	if err == nil && o.isRecorded(st) {
		return nil
	}
	var got []*message
	if err == nil {
		got, st, err = o.c.readRepeatedly(ctx, o.Use.Name, func(err error) bool { return errors.Is(err, errMiscounted) })
		if errors.Is(err, errChanged) {
			err = nil // messages expire, or schedules fire; checkers allow for that
		}
	}
	return o.c.recordDrain(o.Target, got, st, err, func(m *message) history.Item {
		return history.Item{Key: m.Subject, Value: o.c.valueOf(m.header(), m.Data),
			Bytes: len(m.Subject) + len(m.Hdrs) + len(m.Data), Rollup: m.header().Get(jetstream.MsgRollup),
			Expires: o.endOfTTL(m)}
	})
}

// endOfTTL is [history.Item.Expires].
func (o *observer) endOfTTL(m *message) int64 {
	ttl := time.Duration(history.ParseTTL(m.header().Get(jetstream.MsgTTLHeader)))
	if ttl <= 0 {
		return 0
	}
	return max(1, int64(m.Time.Add(ttl.Truncate(time.Second)).Sub(o.c.env.Recorder.Start())))
}

// isRecorded reports whether the last drain of the stream found it in this state, with test
// messages only.
func (o *observer) isRecorded(st state) (same bool) {
	o.c.env.Recorder.Last(func(h *history.History) {
		for _, d := range h.Drains {
			if d.Target == o.Target {
				same = d.Complete && st == state{d.First, d.Last, uint64(d.Items), d.Missing}
			}
		}
		same = same && !slices.ContainsFunc(h.Items, func(it history.Item) bool {
			return it.Target == o.Target && !o.c.sent(it.Value)
		})
	})
	return same
}

// progress is one look at something that takes time.
type progress struct {
	done     bool
	at       uint64        // changes while it goes on
	steady   time.Duration // for how long it must be done and unchanged
	patience time.Duration // for how long it may be unchanged without being done
}

// waitForProgress waits until something is done, or has stopped. Checkers judge which it was, so
// only the last error of look is returned.
func waitForProgress(ctx context.Context, look func(context.Context) (progress, error)) error {
	var last progress
	for changed, since := time.Now(), time.Now(); ; {
		p, err := look(ctx)
		if err == nil && p.at != last.at {
			changed, since, last.at = time.Now(), time.Now(), p.at
		}
		if !p.done {
			since = time.Now()
		}
		if p.done && time.Since(since) >= p.steady {
			return nil
		}
		if !p.done && time.Since(changed) > cmp.Or(p.patience, describeWithin) || !await.Sleep(ctx, catchUpEvery) {
			return err
		}
	}
}
