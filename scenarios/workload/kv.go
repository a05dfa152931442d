package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
	unibus "github.com/unibus/unibus/sut/client"
)

// KVHistory is how many revisions of a key a bucket keeps. It is the maximum, so that a watcher
// that returns late finds them.
const KVHistory = 64

// Mix is the proportion of each kind of operation.
type Mix struct {
	Put    float64 // unconditional write
	Create float64 // only if the key does not exist
	Update float64 // compare-and-set, mostly after a read of its own that finds out the revision
	Get    float64 // read answered by the leader
	Direct float64 // read that any replica may answer (KV only)
}

// DefaultMix reads more often than it writes. Most updates begin with another read.
var DefaultMix = Mix{Put: 20, Create: 5, Update: 35, Get: 40}

func (m Mix) pick(rng *rand.Rand) history.Kind {
	x := rng.Float64() * (m.Put + m.Create + m.Update + m.Get + m.Direct)
	for _, s := range []struct {
		share float64
		kind  history.Kind
	}{{m.Put, history.Put}, {m.Create, history.Create}, {m.Update, history.Update}, {m.Direct, history.Direct}} {
		if x < s.share {
			return s.kind
		}
		x -= s.share
	}
	return history.Get
}

// KV uses a key-value bucket. Each client is one process in the sense of linearizability, with one
// operation at a time.
type KV struct {
	Target  string  // the bucket; "" means "kv-orders"
	Clients int     // 0 means 6
	Keys    int     // 0 means 8; all clients share them
	Rate    float64 // operations a second and client, while none is overdue; 0 means 20
	Mix     Mix     // the zero value means DefaultMix
	// Timeout is for one operation; 0 means 2 s. A request to a lost leader stops its client for so
	// long.
	Timeout time.Duration
	// Repeat makes writes and reads from the leader go through Publish and Repeat of package client. The
	// history has one operation for each call, so a write that took effect twice would show.
	Repeat bool

	Group
}

var _ Workload = (*KV)(nil)

// Name implements Workload.
func (w *KV) Name() string { return "key-value clients of " + cmp.Or(w.Target, "kv-orders") }

func bucketStream(bucket string) string       { return "KV_" + bucket }
func bucketSubject(bucket, key string) string { return "$KV." + bucket + "." + key }

// Setup implements Workload. It does not change an existing bucket.
func (w *KV) Setup(ctx context.Context, e *Env) error {
	w.Target = cmp.Or(w.Target, "kv-orders")
	if err := w.Connect(ctx, e, "kv", cmp.Or(w.Clients, 6)); err != nil {
		return err
	}
	for _, c := range w.Members {
		c.repeats = w.Repeat
	}
	return w.Members[0].ensureBucket(ctx, jetstream.KeyValueConfig{Bucket: w.Target, Replicas: e.defaultReplicas(),
		History: KVHistory})
}

func (c *Client) ensureBucket(ctx context.Context, cfg jetstream.KeyValueConfig) error {
	fit := c.env.applyStreamRules(jetstream.StreamConfig{Storage: cfg.Storage, MaxBytes: cfg.MaxBytes})
	cfg.Storage, cfg.MaxBytes = fit.Storage, fit.MaxBytes
	return c.ensure(ctx, bucketStream(cfg.Bucket), func(ctx context.Context) error {
		_, err := c.JS.CreateKeyValue(ctx, cfg)
		return err
	})
}

// Run implements Workload.
func (w *KV) Run(ctx context.Context, e *Env) error {
	r := &register{target: w.Target, prefix: "k", keys: cmp.Or(w.Keys, 8), mix: cmp.Or(w.Mix, DefaultMix),
		timeout: cmp.Or(w.Timeout, opTimeout)}
	return r.run(ctx, e, &w.Group, cmp.Or(w.Rate, 20), func(ctx context.Context, c *Client, op *history.Op) error {
		return c.kvOp(ctx, w.Target, op)
	})
}

// register is a set of keys that sequential processes read and write.
type register struct {
	target  string
	prefix  string // of the keys
	keys    int
	mix     Mix
	timeout time.Duration
}

// run has each client do one operation after the other. do fills in op.Seq, and op.Value for reads.
func (r *register) run(ctx context.Context, e *Env, clients *Group, rate float64,
	do func(ctx context.Context, c *Client, op *history.Op) error) error {
	return clients.Each(ctx, e, func(c *Client, i int) int {
		mem := &memory{rng: c.RandFor(c.Name), revisions: map[string]uint64{}}
		return pace.Closed(ctx, e.Pacer(rate), func(n int) {
			op := r.plan(mem)
			if op.Kind != history.Get && op.Kind != history.Direct {
				op.Value = c.uniqueID(n)
			}
			mem.update(op, c.Do(ctx, &op, r.timeout, func(ctx context.Context) error { return do(ctx, c, &op) }))
		})
	})
}

// memory is what one client knows.
type memory struct {
	rng       *rand.Rand
	revisions map[string]uint64 // the last revision of each key that it has read or written
	next      string            // the key that it has just read in order to update it
}

// staleUpdates is the share of updates with the revision that the client happens to know, which may
// be outdated. For all others the client reads first, as applications do.
const staleUpdates = 0.2

func (r *register) plan(m *memory) history.Op {
	if key := m.next; key != "" {
		m.next = ""
		if rev := m.revisions[key]; rev > 0 {
			return history.Op{Kind: history.Update, Target: r.target, Key: key, Prev: rev}
		}
	}
	op := history.Op{Kind: r.mix.pick(m.rng), Target: r.target, Key: r.prefix + strconv.Itoa(m.rng.IntN(r.keys))}
	if op.Kind != history.Update {
		return op
	}
	if rev := m.revisions[op.Key]; rev > 0 && m.rng.Float64() < staleUpdates {
		op.Prev = rev
		return op
	}
	op.Kind, m.next = history.Get, op.Key
	return op
}

func (m *memory) update(op history.Op, out history.Outcome) {
	if op.Kind == history.Direct {
		return // perhaps stale
	}
	if out == history.OK {
		m.revisions[op.Key] = op.Seq
	} else {
		delete(m.revisions, op.Key)
	}
}

// kvOp carries out one operation on a bucket.
func (c *Client) kvOp(ctx context.Context, bucket string, op *history.Op) error {
	subject, stream := bucketSubject(bucket, op.Key), bucketStream(bucket)
	switch op.Kind {
	case history.Put:
		return c.store(ctx, op, stream, &nats.Msg{Subject: subject, Data: []byte(op.Value)})
	case history.Create, history.Update: // op.Prev is 0 for a create
		return c.store(ctx, op, stream, &nats.Msg{Subject: subject, Data: []byte(op.Value)},
			jetstream.WithExpectLastSequencePerSubject(op.Prev))
	case history.Direct:
		return c.directGet(ctx, op, subject, stream)
	default:
		return c.leaderGet(ctx, op, subject, stream)
	}
}

// leaderGet reads the last revision of a key from the stream's leader. A missing key is a valid
// answer.
func (c *Client) leaderGet(ctx context.Context, op *history.Op, subject, stream string) error {
	m, err := c.getLast(ctx, stream, subject)
	if errors.Is(err, errNoMessage) {
		return nil
	}
	if err != nil {
		return err
	}
	if m.Subject != subject {
		return fmt.Errorf("%w: %s instead of %s", ErrBadAnswer, m.Subject, subject)
	}
	if !deleted(m.header()) {
		op.Value, op.Seq = string(m.Data), m.Seq
	}
	return nil
}

func (c *Client) getLast(ctx context.Context, stream, subject string) (*message, error) {
	get := func(ctx context.Context) (*message, error) { return c.get(ctx, stream, msgGet{LastBy: subject}) }
	if c.repeats {
		return unibus.Repeat(ctx, get)
	}
	return get(ctx)
}

// directGet reads the last revision from any replica.
func (c *Client) directGet(ctx context.Context, op *history.Op, subject, stream string) error {
	m, err := c.nc.RequestWithContext(ctx, c.api("DIRECT.GET."+stream+"."+subject), nil)
	if err != nil {
		return err
	}
	switch status := m.Header.Get("Status"); {
	case status == "404":
		return nil
	case status != "":
		return fmt.Errorf("direct get: status %s", status)
	}
	seq, err := strconv.ParseUint(m.Header.Get(jetstream.SequenceHeader), 10, 64)
	if err != nil || m.Header.Get(jetstream.SubjectHeader) != subject {
		return fmt.Errorf("%w: of a direct get", ErrBadAnswer)
	}
	if !deleted(m.Header) {
		op.Value, op.Seq = string(m.Data), seq
	}
	return nil
}

const kvOperation = "KV-Operation" // the header of a marker

// deleted reports whether a message marks a deleted or purged key.
func deleted(h nats.Header) bool {
	op := h.Get(kvOperation)
	return op == "DEL" || op == "PURGE" || h.Get("Nats-Marker-Reason") != ""
}

// Drain implements Workload: it reads all remaining revisions.
func (w *KV) Drain(ctx context.Context, _ *Env) error { return w.drainBucket(ctx, w.Target) }

func (g *Group) drainBucket(ctx context.Context, bucket string) error {
	c, err := g.Connected()
	if err != nil {
		return err
	}
	return c.drain(ctx, bucket, bucketStream(bucket), bucketItem(bucket))
}

// bucketItem names a revision by its key and value.
func bucketItem(bucket string) func(m *message) history.Item {
	return func(m *message) history.Item {
		return history.Item{Key: strings.TrimPrefix(m.Subject, bucketSubject(bucket, "")), Value: string(m.Data),
			Del: deleted(m.header())}
	}
}
