package workload

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/base/await"
)

const (
	followBatch   = 500
	idleThreshold = 30 * time.Second
	// For one attempt to create a consumer: a request to a leader that has died is never answered.
	// After a timeout the client allows for a slow cluster.
	createConsumer      = 600 * time.Millisecond
	createConsumerAgain = time.Second

	startAfter = 2 * time.Second        // in an empty stream all deliver policies are alike
	replicated = 500 * time.Millisecond // until every replica has what the leader had
)

// follower is clients that each follow a stream with an ordered consumer: ephemeral, R1 in memory,
// without acks. After a gap, two missed heartbeats or an error it is created again, behind the last
// message. jetstream.OrderedConsumer does the same, but waits ten seconds for each answer: one
// request lost in a failover would hide how soon the cluster serves again.
type follower struct {
	kind   string // of the deliveries
	target string
	first  jetstream.ConsumerConfig // of the first consumer; later ones begin after the last message
	skips  bool                     // it begins within the stream, and the record must tell where
	beat   time.Duration
	item   func(m jetstream.Msg) (key, value string)

	received []atomic.Uint64 // the last sequence of each client
	began    []int64         // when each client's first consumer existed, or with skips its present one
	consumers
}

func (w *follower) setup(ctx context.Context, e *Env, stream string, clients int) error {
	clients = cmp.Or(clients, 3)
	w.stream, w.read, w.behind, w.steady = stream, w.follow, w.missing, catchUpSteady
	w.received, w.began = make([]atomic.Uint64, clients), make([]int64, clients)
	return w.Connect(ctx, e, w.kind, clients)
}

// follow reads until ctx ends.
func (w *follower) follow(ctx context.Context, c *Client, i int) {
	usual := cmp.Or(2*w.beat, createConsumer)
	if w.skips {
		await.Sleep(ctx, startAfter)
	}
	for patience := usual; ctx.Err() == nil; {
		err := w.readOn(ctx, c, i, patience)
		c.env.Logger().Debug("ordered consumer", "client", c.Name, "err", err)
		patience = usual
		if errors.Is(err, context.DeadlineExceeded) {
			patience = max(usual, createConsumerAgain)
		}
		c.pauseAfter(ctx, err)
	}
}

// readOn follows the stream until its consumer or its connection fails. It uses Fetch, because
// Messages takes a second or more to miss heartbeats.
func (w *follower) readOn(ctx context.Context, c *Client, i int, patience time.Duration) error {
	ctx, release := c.whileConnected(ctx)
	defer release()
	begun, err := w.begin(ctx, c, i)
	if err != nil {
		return fmt.Errorf("begin: %w", err)
	}
	asked := time.Now()
	cons, err := w.create(ctx, c, w.received[i].Load(), patience)
	c.recordCallResult(callCreateConsumer, w.target, err)
	if err != nil {
		return fmt.Errorf("create: %w", err)
	}
	heartbeat := max(cmp.Or(w.beat, pullHeartbeat), time.Since(asked)) // a distant or busy cluster gets more time
	if err := begun(); err != nil {
		return fmt.Errorf("begin: %w", err)
	}
	if w.received[i].Load() == 0 || w.skips {
		w.began[i] = c.env.Recorder.Now()
	}
	for n := uint64(0); ; {
		pull := history.Pull{Target: w.target, Asked: c.env.Recorder.Now()}
		batch, err := cons.Fetch(followBatch, jetstream.FetchContext(ctx), jetstream.FetchHeartbeat(heartbeat))
		if err != nil {
			return fmt.Errorf("pull: %w", err)
		}
		for m := range batch.Messages() {
			n++
			pull.Messages++
			c.recordCallResult(callPull, w.target, nil)
			if err := w.record(c, i, n, m); err != nil {
				c.recordPull(pull, nil)
				return err
			}
		}
		c.recordPull(pull, batch.Error())
		if err := batch.Error(); err != nil {
			c.recordCallResult(callPull, w.target, err)
			return fmt.Errorf("next: %w", err)
		}
	}
}

// begin precedes the creation of a consumer, and begun follows it. They record a [history.ConsumerBegan].
func (w *follower) begin(ctx context.Context, c *Client, i int) (begun func() error, err error) {
	if !w.skips || w.received[i].Load() > 0 {
		return func() error { return nil }, nil
	}
	before, err := c.state(ctx, w.stream)
	await.Sleep(ctx, replicated)
	if err == nil && before.last < w.first.OptStartSeq { // some releases would begin with the next message
		err = errors.New("the stream has not reached the start")
	}
	return func() error {
		after, err := c.state(ctx, w.stream)
		if err == nil {
			c.env.Recorder.Event(history.Event{Kind: history.ConsumerBegan, Name: w.kind, Detail: c.Name,
				Data: map[string]any{"before": float64(before.last), "after": float64(after.last)}})
		}
		return err
	}, err
}

// create creates a consumer that begins after last.
func (w *follower) create(ctx context.Context, c *Client, last uint64,
	patience time.Duration) (jetstream.Consumer, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	cfg := w.first
	cfg.AckPolicy, cfg.Replicas, cfg.MemoryStorage = jetstream.AckNonePolicy, 1, true
	cfg.InactiveThreshold = cmp.Or(cfg.InactiveThreshold, idleThreshold)
	if last > 0 {
		cfg.DeliverPolicy, cfg.OptStartSeq, cfg.OptStartTime = jetstream.DeliverByStartSequencePolicy, last+1, nil
	}
	return c.JS.CreateConsumer(ctx, w.stream, cfg)
}

// record records the n-th message of a consumer. Another number means that messages were lost.
func (w *follower) record(c *Client, i int, n uint64, m jetstream.Msg) error {
	md, err := m.Metadata()
	if err != nil {
		return fmt.Errorf("read metadata: %w", err)
	}
	if md.Sequence.Consumer != n {
		return fmt.Errorf("got message %d of the consumer, want %d", md.Sequence.Consumer, n)
	}
	key, value := w.item(m)
	c.env.Recorder.Delivery(history.Delivery{
		Client: c.Name, Node: c.nc.ConnectedServerName(), Kind: w.kind, Target: w.target, Key: key, Value: value,
		Seq: md.Sequence.Stream, Count: md.NumDelivered, Asked: w.began[i],
	})
	w.received[i].Store(md.Sequence.Stream)
	return nil
}

func (w *follower) missing(_ context.Context, _ *Client, last uint64) error {
	for i := range w.received {
		if at := w.received[i].Load(); at < last {
			return fmt.Errorf("%s is at %d of %d", w.Members[i].Name, at, last)
		}
	}
	return nil
}

// OrderedConsumer is clients that each read a stream in order.
type OrderedConsumer struct {
	Target    string        // the stream; "" means "ORDERS"
	Clients   int           // 0 means 3
	Heartbeat time.Duration // after two missed ones a client replaces its consumer; 0 means 400 ms
	// Config has filters, start and inactive_threshold as JSON of the JetStream API; "" reads everything.
	Config string
	Kind   string // of the deliveries, to tell those of several configurations apart; "" means "ordered"

	follower
}

var _ Workload = (*OrderedConsumer)(nil)

// Name implements Workload.
func (w *OrderedConsumer) Name() string { return "ordered consumer of " + cmp.Or(w.Target, "ORDERS") }

// Setup implements Workload: the stream must exist by the time Run is called.
func (w *OrderedConsumer) Setup(ctx context.Context, e *Env) error {
	w.kind, w.target, w.beat = cmp.Or(w.Kind, "ordered"), cmp.Or(w.Target, "ORDERS"), w.Heartbeat
	w.item = func(m jetstream.Msg) (string, string) { return m.Subject(), idOf(m.Data()) }
	if err := w.setup(ctx, e, w.target, w.Clients); err != nil || w.Config == "" {
		return err
	}
	if err := json.Unmarshal([]byte(w.Config), &w.first); err != nil {
		return fmt.Errorf("read the configuration: %w", err)
	}
	w.skips, w.behind = w.first.DeliverPolicy != jetstream.DeliverAllPolicy, w.missingSelected
	return nil
}

// missingSelected is missing for the messages of the filters.
func (w *OrderedConsumer) missingSelected(ctx context.Context, c *Client, last uint64) error {
	for i := range w.received {
		last = min(last, w.received[i].Load())
	}
	for _, f := range filtersOf(w.Config) {
		if _, err := c.getWithRetry(ctx, w.stream, msgGet{Seq: last + 1, Next: f}); !errors.Is(err, errNoMessage) {
			return cmp.Or(err, fmt.Errorf("a client is at %d, and %s has later messages", last, f))
		}
	}
	return nil
}

// Drain implements Workload. It notes how far the consumers had to come.
func (w *OrderedConsumer) Drain(ctx context.Context, e *Env) error {
	if c, err := w.Connected(); err == nil {
		if st, err := c.state(ctx, w.stream); err == nil {
			e.note(check.FollowedTo(w.stream), "", map[string]any{"last": float64(st.last)})
		}
	}
	return w.follower.Drain(ctx, e)
}

// Watcher is clients that each watch all keys of a bucket: first the last revision of every key,
// then every change.
type Watcher struct {
	Target    string        // the bucket; "" means "kv-orders"
	Clients   int           // 0 means 3
	Heartbeat time.Duration // after two missed ones a client replaces its consumer; 0 means 400 ms

	follower
}

var _ Workload = (*Watcher)(nil)

// Name implements Workload.
func (w *Watcher) Name() string { return "watcher of " + cmp.Or(w.Target, "kv-orders") }

// Setup implements Workload: the bucket must exist by the time Run is called.
func (w *Watcher) Setup(ctx context.Context, e *Env) error {
	w.kind, w.target, w.beat = "watch", cmp.Or(w.Target, "kv-orders"), w.Heartbeat
	prefix := bucketSubject(w.target, "")
	w.first = jetstream.ConsumerConfig{DeliverPolicy: jetstream.DeliverLastPerSubjectPolicy,
		FilterSubjects: []string{prefix + ">"}}
	w.item = func(m jetstream.Msg) (string, string) {
		return strings.TrimPrefix(m.Subject(), prefix), string(m.Data())
	}
	err := w.setup(ctx, e, bucketStream(w.target), w.Clients)
	if e.stock {
		w.read = w.watchStock
	}
	return err
}
