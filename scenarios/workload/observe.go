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
	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/sut/base/await"
)

// This file, observe_run.go and observe_end.go implement the observers.
//
// A user's stream may legitimately drop messages because of limits, TTLs, its retention policy or a purge, so a
// message that is missing at the end has not necessarily been lost. To tell the two apart, the checkers need to
// know the stream's configuration and what the stream held at different times. An observer records this evidence
// for one stream. It never decides whether the stream behaved correctly; the checkers do that later, from the
// history.
//
// An inventory is the list of sequences that a stream holds at one moment. A probe is a publish that the stream is
// meant to reject, and that shows whether the stream is listening on a subject.

// Observed identifies a stream that is checked against the guarantees of its own configuration.
type Observed struct {
	Target string      // the stream's name in the history
	Scope  Scope       // the account and the nodes that the observer's client uses
	Use    history.Use // what the plan says about the stream, including its name on the server
	// DescribeOnly limits the observer to recording the stream's configuration and state. It is for a stream whose own
	// workload reads the messages back.
	DescribeOnly bool
	// Operated is true if a step of the plan acts on the stream, and so may remove its messages.
	Operated bool
}

// Observe returns the workloads that record the evidence needed to check streams against their configurations. List
// them after all other workloads, because workloads are drained in order. The final phases are separate workloads
// so that each gets its own drain timeout.
//
//	Setup  record the configuration and state of streams and consumers
//	Run    take inventories; look up expiring messages and the last message of each mirror or
//	       sourcing stream; probe the subjects after each configuration update
//	Drain  1. read the consumers, and wait for mirrors and sources to catch up
//	       2. wait for acknowledged messages to be removed
//	       3. record the configuration and state again, and read the messages back
//	       4. probe the subjects, and wait for the last messages to expire
func Observe(streams []Observed) []Workload {
	o := &observers{}
	for _, s := range streams {
		o.all = append(o.all, &observer{Observed: s, parent: o})
	}
	return []Workload{
		&drainPhase{observers: o, name: "the end of consumers and copies", step: (*observer).catchUp},
		&drainPhase{observers: o, name: "the removal of acknowledged messages", step: (*observer).awaitRemoval},
		&drainPhase{observers: o, name: "all streams", step: (*observer).readBack},
		o,
	}
}

// observers is the workload that runs one observer per stream. Observers in the same scope share a client, which is
// connected only on demand because the account may have a low connection limit.
type observers struct {
	all []*observer
	env *Env

	mu      sync.Mutex
	clients map[Scope]*Client
}

// observer watches one stream.
type observer struct {
	Observed
	parent           *observers
	c                *Client // set by connect
	config           jetstream.StreamConfig
	readers          []*Consume // clients that read the consumers during the drain
	expiries         []expiry   // acked messages with a TTL
	scannedOps       int        // number of history operations already scanned for expiries
	serverTerminated bool       // a fault has terminated a server process
	lastInventoryAt  time.Time  // when the last inventory was taken
}

// Name implements Workload.
func (w *observers) Name() string { return "observers of streams" }

// Setup implements Workload.
func (w *observers) Setup(ctx context.Context, e *Env) error {
	defer w.Close() // free the connections until they are needed again
	w.env = e
	return w.each(ctx, func(o *observer, ctx context.Context) error {
		o.Use.Group = o.c.env.Group(o.Use.Name) // the name under which nodes report the stream's replicas
		o.Use.AllFiles = true                   // compare the replicas' files even if the stream removes messages
		o.awaitLinks(ctx)
		o.recordState(ctx, DescribedFirst)
		o.takeInventory(ctx)
		return ctx.Err()
	})
}

// Run implements Workload.
func (w *observers) Run(ctx context.Context, _ *Env) error {
	var wg sync.WaitGroup
	for _, o := range w.all {
		wg.Go(func() { o.sampleStream(ctx) })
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
		r.stopReaders()
	}
}

// connect sets o.c to the shared client of the observer's scope, and connects that client first if necessary.
func (o *observer) connect(ctx context.Context) error {
	w := o.parent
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

// each connects every observer and calls f for all of them in parallel.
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

// A drainPhase is a workload that only has a Drain. It runs one of the observers' final phases after the other
// clients have stopped.
type drainPhase struct {
	observers *observers
	name      string
	step      func(*observer, context.Context) error
}

func (w *drainPhase) Name() string                      { return w.name }
func (w *drainPhase) Setup(context.Context, *Env) error { return nil }
func (w *drainPhase) Run(context.Context, *Env) error   { return nil }
func (w *drainPhase) Close()                            {}
func (w *drainPhase) Drain(ctx context.Context, _ *Env) error {
	return w.observers.each(ctx, w.step)
}

// recordState records the configuration and state of the stream and its consumers, as an event with the given name. It
// returns false if the server reported that the stream does not exist.
//
// The status is StreamSilence if the stream or its consumer list did not respond in time.
func (o *observer) recordState(ctx context.Context, name string) bool {
	m := o.c.describe(ctx, o.Use.Name, describeTimeout)
	m.Target, m.Use = o.Target, &o.Use
	_ = json.Unmarshal([]byte(m.Config), &o.config) // m.Config is empty if the server did not respond
	if m.Status == history.StreamFound && !o.DescribeOnly {
		err := pace.Until(ctx, describeTimeout, inspectEvery, func(ctx context.Context) (err error) {
			m.Consumers, err = o.consumers(ctx)
			return err
		})
		if listFailed := err != nil && m.Consumers == nil; listFailed {
			m.Status, m.Err = history.StreamSilence, Shorten(err.Error())
		}
	}
	_, m.Healthz = o.c.env.HealthStatus(ctx)
	o.c.env.Recorder.Event(history.MetadataEvent(name, m))
	return m.Status != history.StreamAbsent
}

// consumers returns the state of the stream's consumers. If the consumers cannot be listed, the result is nil. If
// only some info requests fail, it returns an error together with all consumers, and the failed ones have only a
// name.
func (o *observer) consumers(ctx context.Context) (all []history.ConsumerState, err error) {
	listCtx, cancel := context.WithTimeout(ctx, APITimeout)
	defer cancel()
	s, err := o.c.JS.Stream(listCtx, o.Use.Name)
	if err != nil {
		return nil, err
	}
	var names []string
	lister := s.ConsumerNames(listCtx)
	for name := range lister.Name() {
		names = append(names, name)
	}
	if err := lister.Err(); err != nil {
		return nil, err
	}
	slices.Sort(names)
	for _, name := range names {
		info, infoErr := o.c.consumerInfo(ctx, o.Use.Name, name)
		switch {
		case errors.Is(infoErr, errNoConsumer): // deleted since it was listed
		case infoErr != nil:
			all = append(all, history.ConsumerState{Name: name})
			err = infoErr
		default:
			all = append(all, history.ConsumerState{Name: name, Config: string(info.RawConfig), Pending: info.Pending,
				AckPending: info.AckPending, Paused: info.Paused, AckFloor: info.AckFloor.Seq, Idle: info.Delivered.Seq == 0})
		}
	}
	return all, err
}

// readBack records the stream's final configuration and state. It also records the messages, unless the stream's
// workload has already read back the same state.
func (o *observer) readBack(ctx context.Context) error {
	exists := o.recordState(ctx, DescribedLast)
	defer o.stopReading()
	if !exists || o.DescribeOnly {
		return nil
	}
	st, err := o.c.steadyState(ctx, o.Use.Name)
	if err == nil && o.hasCurrentReadBack(st) {
		return nil
	}
	var got []*message
	if err == nil {
		// Read again if the stream leader counts messages that it does not return.
		got, st, err = o.c.readRepeatedly(ctx, o.Use.Name, func(err error) bool { return errors.Is(err, errMiscounted) })
		if errors.Is(err, errChanged) {
			err = nil // messages expired or schedules fired during the read; the checkers allow for that
		}
	}
	return o.c.recordDrain(o.Target, got, st, err, func(m *message) history.Item {
		return history.Item{Key: m.Subject, Value: o.c.historyValue(m.header(), m.Data),
			Bytes: len(m.Subject) + len(m.Hdrs) + len(m.Data), Rollup: m.header().Get(jetstream.MsgRollup),
			Expires: o.ttlDeadline(m)}
	})
}

// ttlDeadline returns the time on the history's clock at which the message's TTL expires, or 0 if the message has
// no TTL. See [history.Item.Expires].
func (o *observer) ttlDeadline(m *message) int64 {
	ttl := time.Duration(history.ParseTTL(m.header().Get(jetstream.MsgTTLHeader)))
	if ttl <= 0 {
		return 0
	}
	// The TTL counts in whole seconds. The result is at least 1, because 0 means no TTL.
	return max(1, int64(m.Time.Add(ttl.Truncate(time.Second)).Sub(o.c.env.Recorder.Start())))
}

// hasCurrentReadBack reports whether the history's latest read-back of the stream is complete, matches st, and contains
// only messages from test clients.
func (o *observer) hasCurrentReadBack(st state) (same bool) {
	o.c.env.Recorder.Last(func(h *history.History) {
		for _, d := range h.Drains {
			if d.Target == o.Target {
				// The last read-back wins.
				same = d.Complete && st == state{first: d.First, last: d.Last, msgs: uint64(d.Items), missing: d.Missing}
			}
		}
		same = same && !slices.ContainsFunc(h.Items, func(it history.Item) bool {
			return it.Target == o.Target && !o.c.isTestID(it.Value)
		})
	})
	return same
}

// progress is the result of one poll by waitForProgress.
type progress struct {
	done         bool
	position     uint64        // any value that changes while there is progress, such as a sequence
	stableFor    time.Duration // how long done must hold, with position unchanged, to end the wait
	stallTimeout time.Duration // how long position may stay unchanged before giving up; 0 means describeTimeout
}

// waitForProgress polls until the work is done or has stopped making progress. A stall is not an error here,
// because the checkers detect it from the history. The result is the error of the last poll, if any.
func waitForProgress(ctx context.Context, poll func(context.Context) (progress, error)) error {
	var position uint64
	changedAt := time.Now()   // when position last changed
	steadySince := time.Now() // when position last changed or the work was last not done, whichever is later
	for {
		p, err := poll(ctx)
		if err == nil && p.position != position {
			position = p.position
			changedAt, steadySince = time.Now(), time.Now()
		}
		if !p.done {
			steadySince = time.Now()
		}
		if p.done && time.Since(steadySince) >= p.stableFor {
			return nil
		}
		stalled := !p.done && time.Since(changedAt) > cmp.Or(p.stallTimeout, describeTimeout)
		if stalled || !await.Sleep(ctx, catchUpEvery) {
			return err
		}
	}
}
