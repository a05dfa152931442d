package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/sut/base/await"
	unibus "github.com/unibus/unibus/sut/client"
)

const (
	dedupWindow     = 2 * time.Minute // longer than the longest retry
	publishAttempts = 3
	retryBase       = 100 * time.Millisecond
	retryLimit      = time.Second
	longOutage      = time.Second      // longer than all retries of one message
	createWait      = 60 * time.Second // for a stream or consumer to exist and all its replicas to be current
	createEvery     = 200 * time.Millisecond
	repeatAfter     = 100 * time.Millisecond // at least; at most repeatWithin
	repeatWithin    = 2 * time.Second
	jobRepeated     = 15 * time.Second // at most: another node may lead by then, and workers have done the job
)

// Streams publishes to a JetStream stream. Every message has a unique id, with which its payload
// begins. A publish that fails, or has an unknown outcome, is repeated with the same id, as
// applications do.
type Streams struct {
	Label  string // of the clients; "" means "pub"
	Target string // the stream; "" means "ORDERS"
	// Subjects are those of the stream; nil means "orders.>". Publisher i uses them in turn, with
	// every wildcard replaced by "p<i>".
	Subjects     []string
	FirstSeq     uint64        // the first sequence of the stream; 0 means 1
	Replicas     int           // 0 means 3, or fewer where there are fewer nodes
	Publishers   int           // 0 means 3; publisher i starts at node i modulo their number
	Rate         float64       // messages a second and publisher, open loop; 0 means 50
	PayloadBytes int           // 0 means 128
	Timeout      time.Duration // of one publish; 0 means 2 s
	MaxAge       time.Duration // of a message; 0 means that messages stay
	// Repeat is the share of acknowledged messages that another publisher publishes again a moment
	// later, as an application does that did not receive the ack.
	Repeat float64

	Use []string // the subjects to publish to, instead of all
	// Follow makes the publishers use the subjects that the stream has at the time. They notice a change
	// within a second. Filters select parts of these that get messages of their own.
	Follow  bool
	Filters []string
	Headers map[string]string // of every message
	TTL     time.Duration     // of every message; 0 for none
	NoID    bool              // messages have no Nats-Msg-Id, so a retry may be stored twice
	// Incompressible pads payloads with pseudo-random bytes. The usual padding compresses so well that the snapshot
	// of a large stream is tiny.
	Incompressible bool
	// SparesOutages makes a publisher whose publishes have failed for a second stop retrying the attempts that are known
	// to have had no effect. Those retries cannot cause a duplicate, and triple the load just when the nodes restart.
	// New messages keep probing the cluster, so Rate must be high enough to time its recovery.
	SparesOutages bool

	subjects   *subjectRotation
	subject    func(c *Client, i, n int) string  // of the n-th message of publisher i; nil for the rotation
	neverRetry bool                              // a message without an ack is not published again
	within     time.Duration                     // of the repetition; 0 means repeatWithin
	adjust     func(cfg *jetstream.StreamConfig) // changes the configuration of a new stream; nil for none

	Group
}

var _ Workload = (*Streams)(nil)

// Name implements Workload.
func (w *Streams) Name() string { return "publishers to " + cmp.Or(w.Target, "ORDERS") }

// Setup implements Workload. It does not change an existing stream.
func (w *Streams) Setup(ctx context.Context, e *Env) error {
	w.Target, w.Replicas = cmp.Or(w.Target, "ORDERS"), cmp.Or(w.Replicas, e.defaultReplicas())
	if len(w.Subjects) == 0 {
		w.Subjects = []string{"orders.>"}
	}
	w.Rate, w.PayloadBytes, w.Timeout = cmp.Or(w.Rate, 50), cmp.Or(w.PayloadBytes, 128), cmp.Or(w.Timeout, opTimeout)
	w.subjects = &subjectRotation{}
	if w.subjects.set(w.Subjects, w.Filters); len(w.Use) > 0 {
		w.subjects.set(w.Use, nil)
	}
	if err := w.Connect(ctx, e, cmp.Or(w.Label, "pub"), cmp.Or(w.Publishers, 3)); err != nil {
		return err
	}
	cfg := jetstream.StreamConfig{Name: w.Target, Subjects: w.Subjects, Replicas: w.Replicas, Duplicates: dedupWindow,
		FirstSeq: w.FirstSeq, MaxAge: w.MaxAge, AllowMsgTTL: w.ttl() != 0,
		AllowRollup: w.Headers[jetstream.MsgRollup] != ""}
	if w.adjust != nil {
		w.adjust(&cfg)
	}
	return w.Members[0].ensureStream(ctx, cfg)
}

// ensureStream creates a stream if it does not exist, and waits until it has a leader and current
// replicas.
func (c *Client) ensureStream(ctx context.Context, cfg jetstream.StreamConfig) error {
	return c.ensureAsGiven(ctx, c.env.applyStreamRules(cfg))
}

// ensureAsGiven is for a stream of the user's, which the test does not adapt.
func (c *Client) ensureAsGiven(ctx context.Context, cfg jetstream.StreamConfig) error {
	return c.ensure(ctx, cfg.Name, func(ctx context.Context) error {
		_, err := c.JS.CreateStream(ctx, cfg)
		return err
	})
}

// ensure calls create if a stream does not exist, and waits until it has a leader and current
// replicas.
func (c *Client) ensure(ctx context.Context, stream string, create func(context.Context) error) error {
	err := pace.Until(ctx, createWait, createEvery, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, APITimeout)
		defer cancel()
		s, err := c.JS.Stream(ctx, stream)
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			if err = create(ctx); err == nil {
				s, err = c.JS.Stream(ctx, stream)
			}
		}
		if err != nil {
			return err
		}
		return current(s.CachedInfo())
	})
	if err != nil {
		return fmt.Errorf("create %s: %w", stream, err)
	}
	return nil
}

// current returns an error unless a stream has a leader and current replicas.
func current(s *jetstream.StreamInfo) error {
	replicas := s.Config.Replicas
	if replicas <= 1 || s.Cluster == nil {
		return nil
	}
	n := 0
	for _, p := range s.Cluster.Replicas {
		if p.Current && !p.Offline {
			n++
		}
	}
	if s.Cluster.Leader == "" || n < replicas-1 {
		return fmt.Errorf("leader %q, %d of %d followers current", s.Cluster.Leader, n, replicas-1)
	}
	return nil
}

// Run implements Workload.
func (w *Streams) Run(ctx context.Context, e *Env) error {
	var following sync.WaitGroup
	defer following.Wait()
	if w.Follow {
		following.Go(func() { w.followSubjects(ctx, e) })
	}
	return w.runOpenLoop(ctx, e, w.Rate, func(c *Client, i, n int) {
		subject, id := w.subjects.at(i, n), c.uniqueID(n)
		if w.subject != nil {
			subject = w.subject(c, i, n)
		}
		if w.publishWithRetries(ctx, c, subject, id) {
			w.repeat(ctx, w.Members[(i+1)%len(w.Members)], subject, id)
		}
	})
}

// publishWithRetries repeats a message until it is acknowledged, the attempts are used up, or the run ends.
func (w *Streams) publishWithRetries(ctx context.Context, c *Client, subject, id string) (acked bool) {
	rng := c.RandFor(id)
	for k := range publishAttempts {
		if k > 0 && (w.neverRetry || !await.Sleep(ctx, pace.Backoff(rng, retryBase, retryLimit, k))) {
			return false
		}
		outcome := w.publish(ctx, c, subject, id)
		if outcome == history.OK {
			c.failingSince.Store(0)
			return true
		}
		if w.SparesOutages && k == 0 && outcome == history.Failed && c.failingFor() > longOutage {
			return false
		}
	}
	return false
}

// failingFor notes that a publish has failed, and returns how long the client's publishes have been failing.
func (c *Client) failingFor() time.Duration {
	now := c.env.Recorder.Now()
	c.failingSince.CompareAndSwap(0, now)
	return time.Duration(now - cmp.Or(c.failingSince.Load(), now)) // another publish may just have succeeded
}

func (w *Streams) publish(ctx context.Context, c *Client, subject, id string) history.Outcome {
	m, op := w.message(subject, id)
	return c.Do(ctx, op, w.Timeout, func(ctx context.Context) error { return c.store(ctx, op, w.Target, m) })
}

// message has its id in a header, and at the start of its payload.
func (w *Streams) message(subject, id string) (*nats.Msg, *history.Op) {
	m := &nats.Msg{Subject: subject, Data: payload(id, w.PayloadBytes), Header: nats.Header{jetstream.MsgIDHeader: {id}}}
	if w.Incompressible {
		m.Data = incompressiblePayload(id, w.PayloadBytes)
	}
	if w.NoID {
		m.Header = nats.Header{plainIDHeader: {id}}
	}
	for name, value := range w.Headers {
		m.Header.Set(name, value)
	}
	if w.TTL > 0 {
		m.Header.Set(jetstream.MsgTTLHeader, w.TTL.String())
	}
	return m, &history.Op{Kind: history.Publish, Target: w.Target, Key: subject, Value: id, TTL: int64(w.ttl()),
		Bytes: m.Size(), Rollup: w.Headers[jetstream.MsgRollup], NoID: w.NoID}
}

// ttl is that of the messages, as nats-server reads their header. It is -1 for "never".
func (w *Streams) ttl() time.Duration {
	return cmp.Or(w.TTL, time.Duration(history.ParseTTL(w.Headers[jetstream.MsgTTLHeader])))
}

// plainIDHeader has the id of a message that the server is not to deduplicate.
const plainIDHeader = "Chaos-Id"

func headerID(h nats.Header) string {
	return cmp.Or(h.Get(jetstream.MsgIDHeader), h.Get(plainIDHeader))
}

// repeat publishes some acknowledged messages again. The seed chooses which, and when.
func (w *Streams) repeat(ctx context.Context, c *Client, subject, id string) {
	rng, within := c.RandFor("repeat "+id), cmp.Or(w.within, repeatWithin)
	if rng.Float64() < w.Repeat && await.Sleep(ctx, repeatAfter+time.Duration(rng.Int64N(int64(within-repeatAfter)))) {
		w.publish(ctx, c, subject, id)
	}
}

// publish records one publish to the stream op.Target. The message's id is op.Value.
func (c *Client) publish(ctx context.Context, op *history.Op, timeout time.Duration, data []byte,
	opts ...jetstream.PublishOpt) history.Outcome {
	return c.Do(ctx, op, timeout, func(ctx context.Context) error {
		m := &nats.Msg{Subject: op.Key, Data: data}
		return c.store(ctx, op, op.Target, m, append(opts, jetstream.WithMsgID(op.Value))...)
	})
}

// store is one JetStream publish. Only a stock client has the retries of nats.go. The ack must name the
// stream and a sequence.
func (c *Client) store(ctx context.Context, op *history.Op, stream string, m *nats.Msg,
	opts ...jetstream.PublishOpt) error {
	ack, err := c.publishMsg(ctx, m, opts)
	if err != nil {
		return err
	}
	return c.applyAck(op, stream, ack)
}

// applyAck enters an ack into its operation.
func (c *Client) applyAck(op *history.Op, stream string, ack *jetstream.PubAck) error {
	if ack.Stream != stream || ack.Sequence == 0 {
		return fmt.Errorf("%w: ack of %q at %d", ErrBadAnswer, ack.Stream, ack.Sequence)
	}
	op.Seq, op.Dup = ack.Sequence, ack.Duplicate && !c.repeats // its own attempts are one operation
	return nil
}

func (c *Client) publishMsg(ctx context.Context, m *nats.Msg, opts []jetstream.PublishOpt) (*jetstream.PubAck, error) {
	if c.repeats {
		return unibus.Publish(ctx, c.JS, m, opts...)
	}
	if c.env.stock && !c.noRetry {
		return c.JS.PublishMsg(ctx, m, opts...)
	}
	return c.JS.PublishMsg(ctx, m, append(opts, jetstream.WithRetryAttempts(0))...)
}

// Drain implements Workload.
func (w *Streams) Drain(ctx context.Context, _ *Env) error { return w.drain(ctx, w.Target) }

// drain reads a stream of messages with ids back.
func (g *Group) drain(ctx context.Context, stream string) error {
	c, err := g.Connected()
	if err != nil {
		return err
	}
	return c.drain(ctx, stream, stream, c.item)
}

// item is [streamItem], but keeps nothing of the payload of another application's message.
func (c *Client) item(m *message) history.Item {
	it := streamItem(m)
	if strings.HasPrefix(it.Value, history.Damaged) {
		if value := c.historyValue(m.header(), m.Data); strings.HasPrefix(value, history.Foreign) {
			it.Value = value
		}
	}
	return it
}

// streamItem names a message by the id in its header and payload. If they differ, the name is one
// that no client sent.
func streamItem(m *message) history.Item {
	id := idOf(m.Data)
	if h := headerID(m.header()); h != id {
		id = Shorten(history.Damaged + fmt.Sprintf("header %q, payload %q", h, id))
	}
	return history.Item{Key: m.Subject, Value: id}
}
