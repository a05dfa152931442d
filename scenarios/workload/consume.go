package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/sut/base/await"
)

const (
	catchUpWait  = 12 * time.Second // after the load has ended, for everything that is stored to arrive
	catchUpEvery = 200 * time.Millisecond
	// The stream must not have grown for so long: publishers of other workloads may still finish what
	// is in flight.
	catchUpSteady = time.Second
	stopWait      = 5 * time.Second
	consumerRetry = 100 * time.Millisecond

	pullBatch     = 64
	pullWait      = 2 * time.Second
	pullHeartbeat = 400 * time.Millisecond // after two missed ones the client pulls again
	ackWait       = 5 * time.Second        // until the server delivers an unacknowledged message again
	acksInFlight  = 64                     // double acks of one client
)

// consumers are clients that read a stream. They go on between two runs and after the last one, so
// that Drain can wait for late messages.
type consumers struct {
	Group
	stream string
	read   func(ctx context.Context, c *Client, i int)                       // until ctx ends
	behind func(ctx context.Context, c *Client, last uint64) (missing error) // of the messages up to last
	steady time.Duration                                                     // see catchUpSteady

	stop context.CancelFunc // nil until the first run
	wg   sync.WaitGroup
}

// Run implements Workload.
func (w *consumers) Run(ctx context.Context, _ *Env) error {
	if len(w.Members) == 0 {
		return ErrNotSetUp
	}
	if w.stop == nil {
		reading, stop := context.WithCancel(context.WithoutCancel(ctx))
		w.stop = stop
		for i, c := range w.Members {
			w.wg.Go(func() { w.read(reading, c, i) })
		}
	}
	<-ctx.Done()
	_ = w.catchUp(context.WithoutCancel(ctx), w.steady) // Drain reports it
	return nil
}

// Drain implements Workload: it reports messages that did not arrive in time.
func (w *consumers) Drain(ctx context.Context, _ *Env) error {
	defer w.end()
	if err := w.catchUp(ctx, 0); err != nil {
		return fmt.Errorf("catch up: %w", err)
	}
	return nil
}

// Close implements Workload.
func (w *consumers) Close() {
	w.end()
	w.Group.Close()
}

// end stops reading, and waits for it until a timeout.
func (w *consumers) end() {
	if w.stop == nil {
		return
	}
	w.stop()
	done := make(chan struct{})
	go func() { w.wg.Wait(); close(done) }()
	select {
	case <-done:
	case <-time.After(stopWait):
	}
}

// catchUp waits until nothing is left to receive and the stream has not grown for some time.
func (w *consumers) catchUp(ctx context.Context, steady time.Duration) error {
	last, since := uint64(0), time.Now()
	return pace.Until(ctx, catchUpWait, catchUpEvery, func(ctx context.Context) error {
		c, err := w.Connected()
		if err != nil {
			return pace.Permanent(err)
		}
		st, err := c.state(ctx, w.stream)
		if err != nil {
			return err
		}
		if st.last != last {
			last, since = st.last, time.Now()
		}
		if err := w.behind(ctx, c, last); err != nil {
			return err
		}
		if time.Since(since) < steady {
			return errors.New("the stream was still growing")
		}
		return nil
	})
}

// PullConsumer is clients of one durable consumer. They ack every message and wait for the
// confirmation.
type PullConsumer struct {
	Target  string // the stream; "" means "ORDERS"
	Clients int    // 0 means 3

	name     string // of the consumer; "" means Durable, the only one
	refusals Refusals
	priority Priority
	handover *handover
	consumers
}

// Refusals are messages that clients do not ack. The message id chooses which.
type Refusals struct {
	Nak        float64 // share that is refused each time; the server delivers it again at once
	Term       float64 // share that is terminated: the server must not deliver it again
	Ignore     float64 // share that is never answered: the server delivers it again after BackOff
	IgnoreOnce float64 // share whose first delivery is not answered
	MaxDeliver int     // how often the server delivers a message; 0 means without end
	// BackOff is how long the server waits for an answer to the first delivery, the second and so on;
	// nil means 5 s each time. It must be shorter than MaxDeliver.
	BackOff []time.Duration
}

// answers are what a client answers, as in history.Delivery, and as the server reads it.
var answers = map[string]string{"nak": "-NAK", "term": "+TERM"}

// noAnswer is the choice to ignore a message.
const noAnswer = "none"

// choose returns how a client answers a message; "" is an ack.
func (r Refusals) choose(x float64, delivery uint64) string {
	switch {
	case x < r.Nak:
		return "nak"
	case x < r.Nak+r.Term:
		return "term"
	case x < r.Nak+r.Term+r.Ignore, x < r.Nak+r.Term+r.Ignore+r.IgnoreOnce && delivery == 1:
		return noAnswer
	}
	return ""
}

// Durable is the name of a stream's durable consumer, if it has only one.
const Durable = "workers"

var _ Workload = (*PullConsumer)(nil)

// Name implements Workload.
func (w *PullConsumer) Name() string { return "pull consumer of " + cmp.Or(w.Target, "ORDERS") }

// Setup implements Workload: the stream must exist.
func (w *PullConsumer) Setup(ctx context.Context, e *Env) error {
	w.steady = catchUpSteady
	return w.setup(ctx, e, "pull")
}

func (w *PullConsumer) setup(ctx context.Context, e *Env, label string) error {
	w.Target, w.Clients = cmp.Or(w.Target, "ORDERS"), cmp.Or(w.Clients, 3)
	w.stream, w.read, w.behind = w.Target, w.work, w.undelivered
	if w.Clients > 1 {
		w.handover = &handover{done: make(chan struct{})}
	}
	if err := w.Connect(ctx, e, label, w.Clients); err != nil {
		return err
	}
	if e.stock {
		return w.Members[0].ensureConsumer(ctx, w.Target, stockConsumer(w.durable()))
	}
	return w.Members[0].ensureConsumer(ctx, w.Target, jetstream.ConsumerConfig{Durable: w.durable(),
		AckPolicy: jetstream.AckExplicitPolicy, AckWait: ackWait, MaxAckPending: acksInFlight * w.Clients * 2,
		MaxDeliver: cmp.Or(w.refusals.MaxDeliver, -1), BackOff: w.refusals.BackOff,
		PriorityPolicy: w.priority.policy(), PriorityGroups: w.priority.groups(), PinnedTTL: w.priority.Pinned})
}

func (w *PullConsumer) durable() string { return cmp.Or(w.name, Durable) }

func (c *Client) ensureConsumer(ctx context.Context, stream string, cfg jetstream.ConsumerConfig) error {
	err := pace.Until(ctx, createWait, createEvery, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, APITimeout)
		defer cancel()
		_, err := c.JS.CreateOrUpdateConsumer(ctx, stream, cfg)
		return err
	})
	if err != nil {
		return fmt.Errorf("create consumer %s of %s: %w", cmp.Or(cfg.Durable, cfg.Name), stream, err)
	}
	return nil
}

// work pulls messages until ctx ends.
func (w *PullConsumer) work(ctx context.Context, c *Client, i int) {
	slots := make(chan struct{}, acksInFlight)
	if c.env.stock {
		slots = make(chan struct{}, stockJobs)
	}
	var acks sync.WaitGroup
	defer acks.Wait()
	var cons jetstream.Consumer
	share := w.priority.share(c.env, i, w.handover)
	for share.wait(ctx) {
		if err := w.pull(ctx, c, &cons, share, func(m jetstream.Msg, asked int64) {
			share.served()
			d := w.delivery(c, m)
			d.Asked, d.MinPending = asked, share.minPending
			slots <- struct{}{}
			acks.Go(func() {
				defer func() { <-slots }()
				w.ack(ctx, c, m, d)
			})
		}); err != nil {
			c.env.Logger().Debug("pull", "client", c.Name, "err", err)
			c.pauseAfter(ctx, err)
		}
	}
}

// pauseAfter waits before a consumer's next attempt. An attempt that met silence has waited
// already.
func (c *Client) pauseAfter(ctx context.Context, err error) {
	switch {
	case errors.Is(err, jetstream.ErrNoHeartbeat), errors.Is(err, context.DeadlineExceeded):
	case !c.nc.IsConnected():
		for waiting := true; waiting; {
			waiting = await.Sleep(ctx, reconnectEvery) && !c.nc.IsConnected()
		}
	default:
		await.Sleep(ctx, consumerRetry)
	}
}

// pull makes one request, and passes on its messages with the time just before the request.
func (w *PullConsumer) pull(ctx context.Context, c *Client, cons *jetstream.Consumer, s *share,
	handle func(m jetstream.Msg, asked int64)) (err error) {
	if c.env.stock {
		return w.consume(ctx, c, handle)
	}
	ctx, release := c.whileConnected(ctx)
	defer release()
	if *cons == nil {
		ctx, cancel := context.WithTimeout(ctx, APITimeout)
		defer cancel()
		if *cons, err = c.JS.Consumer(ctx, w.Target, w.durable()); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, pullWait)
	defer cancel()
	asked := c.env.Recorder.Now()
	batch, err := (*cons).Fetch(s.batch, append(s.options, jetstream.FetchContext(ctx),
		jetstream.FetchHeartbeat(pullHeartbeat))...)
	if err != nil {
		return err
	}
	pull := history.Pull{Target: w.Target, Consumer: w.name, Asked: asked}
	for m := range batch.Messages() {
		pull.Messages++
		handle(m, asked)
	}
	if ctx.Err() == nil {
		err = batch.Error()
	}
	c.recordPull(pull, err)
	c.recordCallResult(callPull, w.Target, err)
	return err
}

// recordPull records a pull request that has just ended with err.
func (c *Client) recordPull(p history.Pull, err error) {
	p.Client = c.Name
	p.TimedOut = errors.Is(err, jetstream.ErrNoHeartbeat) || errors.Is(err, errTimeout)
	c.env.Recorder.Pull(p)
}

func (w *PullConsumer) delivery(c *Client, m jetstream.Msg) history.Delivery {
	d := history.Delivery{
		Client: c.Name, Node: c.nc.ConnectedServerName(), Kind: "pull", Target: w.Target, Consumer: w.name,
		Key: m.Subject(), Value: idOf(m.Data()), At: c.env.Recorder.Now(),
	}
	if md, err := m.Metadata(); err == nil {
		d.Seq, d.Count = md.Sequence.Stream, md.NumDelivered
		if w.priority.MinPending > 0 {
			d.Pending = md.NumPending
		}
	}
	d.Pin = m.Headers().Get(pinHeader)
	return d
}

// ack asks for a confirmation. Without one the ack may still have succeeded, unless the error
// proves that it was never sent.
func (w *PullConsumer) ack(ctx context.Context, c *Client, m jetstream.Msg, d history.Delivery) {
	d.Said = w.refusals.choose(c.RandFor("answer "+d.Value).Float64(), d.Count)
	if d.Said == noAnswer {
		d.Said, d.Ack = "", history.Failed
		c.env.Recorder.Delivery(d)
		return
	}
	c.answer(ctx, d, func(ctx context.Context) error {
		if d.Said == "" {
			return m.DoubleAck(ctx)
		}
		_, err := c.nc.RequestWithContext(ctx, m.Reply(), []byte(answers[d.Said]))
		return err
	})
}

// answer records a delivery with the outcome of send.
func (c *Client) answer(ctx context.Context, d history.Delivery, send func(context.Context) error) {
	ctx, cancel := c.opContext(ctx, opTimeout)
	defer cancel()
	d.Ack, _ = classify(&history.Op{}, send(ctx))
	if d.Ack == history.OK {
		d.Acked = c.env.Recorder.Now()
	}
	c.env.Recorder.Delivery(d)
}

// undelivered returns what the consumer has not delivered, or has no ack for.
func (w *PullConsumer) undelivered(ctx context.Context, c *Client, last uint64) error {
	ctx, cancel := context.WithTimeout(ctx, APITimeout)
	defer cancel()
	cons, err := c.JS.Consumer(ctx, w.Target, w.durable())
	if err != nil {
		return err
	}
	ci := cons.CachedInfo()
	if ci.NumPending > 0 || ci.NumAckPending > 0 || ci.Delivered.Stream < last && !isEmptyQueue(ctx, c, w.Target) {
		return fmt.Errorf("%d messages to deliver, %d to ack, delivered up to %d of %d", ci.NumPending, ci.NumAckPending,
			ci.Delivered.Stream, last)
	}
	return nil
}

// isEmptyQueue reports whether a stream is a work queue without jobs. In a crash its consumer can forget
// that it has delivered the last ones.
func isEmptyQueue(ctx context.Context, c *Client, stream string) bool {
	s, err := c.JS.Stream(ctx, stream)
	return err == nil && s.CachedInfo().Config.Retention == jetstream.WorkQueuePolicy && s.CachedInfo().State.Msgs == 0
}
