package users

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/antithesishq/antithesis-sdk-go/assert"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

// Settings of a bucketWatcher.
const (
	followHeartbeat = time.Second             // of an idle consumer
	followSilence   = 2 * followHeartbeat     // after which the consumer's node counts as dead
	followAsk       = 700 * time.Millisecond  // of one question; during an election it gets no answer
	followReconcile = 3 * time.Second         // between two questions to the stream's leader for more
	followPerLimit  = 3                       // such questions within the greatest age of the index
	followLook      = 10 * time.Second        // between two looks whether the stream was replaced
	followHint      = 15 * time.Millisecond   // for the consumer to deliver what other nodes announced
	followIdle      = 10 * time.Second        // after which nats-server removes an abandoned consumer
	followBatch     = 1024                    // records that are applied at once
	followQueue     = 4096                    // messages that are buffered before flow control stops the consumer
	followRetryMin  = 100 * time.Millisecond  //
	followRetryMax  = 1 * time.Second         //
	fenceTimeout    = 2 * time.Second         //
	consumerStalled = "Nats-Consumer-Stalled" // heartbeat header: the consumer waits for a flow control reply
	lastConsumerSeq = "Nats-Last-Consumer"    // heartbeat header: last delivered sequence
)

// BucketNames maps the index's buckets to their names.
var BucketNames = [access.NumBuckets]string{streams.BucketUsers, streams.BucketRoles, streams.BucketRooms,
	streams.BucketMembers}

// bucketWatcher keeps the index up to date with one bucket. A push consumer delivers changes within
// milliseconds. The watcher reads from the stream's leader what the consumer missed.
//
//	look at the stream -> another stream than before? confirm it, read everything, replace
//	                   -> consumer from the next revision on -> apply -> ...
//	                      silence or a gap: create another consumer
//	every three seconds, and soon after a hint: read from the leader what is newer
type bucketWatcher struct {
	bucket access.Bucket
	name   string
	js     streams.Client
	cache  *Cache
	log    *slog.Logger
	hints  chan struct{}
	hinted atomic.Uint64 // revision that another node announced
}

func newBucketWatcher(b access.Bucket, js streams.Client, p *Cache) *bucketWatcher {
	return &bucketWatcher{bucket: b, name: BucketNames[b], js: js, cache: p, log: p.log, hints: make(chan struct{}, 1)}
}

// hint tells that the revision exists. The nodes repeat it every second, so that a fetch that failed
// is tried again.
func (f *bucketWatcher) hint(revision uint64) {
	if revision <= f.revision() {
		return
	}
	for old := f.hinted.Load(); old < revision && !f.hinted.CompareAndSwap(old, revision); {
		old = f.hinted.Load()
	}
	select {
	case f.hints <- struct{}{}:
	default:
	}
}

func (f *bucketWatcher) revision() uint64 {
	r, _ := f.cache.index.Revisions()
	return r[f.bucket]
}

func (f *bucketWatcher) stream() string { return streams.BucketStream(f.name) }

func (f *bucketWatcher) run(ctx context.Context) {
	wait := followRetryMin
	for ctx.Err() == nil {
		start := time.Now()
		if err := f.follow(ctx); err != nil && ctx.Err() == nil {
			f.log.Debug("watch a bucket: retry", "bucket", f.name, "error", err)
		}
		if time.Since(start) > followRetryMax {
			wait = followRetryMin
		}
		await.Sleep(ctx, wait)
		wait = min(2*wait, followRetryMax)
	}
}

// follow returns when the consumer is lost.
func (f *bucketWatcher) follow(ctx context.Context) error {
	info, err := f.look(ctx)
	if err != nil {
		return fmt.Errorf("look at the stream: %w", err)
	}
	replace, err := f.rewound(ctx, info)
	if err != nil {
		return err
	}
	if replace {
		if err := f.replace(ctx); err != nil {
			return fmt.Errorf("read everything again: %w", err)
		}
	}
	c, err := f.consume(ctx, f.revision())
	if err != nil {
		return fmt.Errorf("create a consumer: %w", err)
	}
	defer c.stop() //nolint:contextcheck // also after ctx has ended
	f.confirm(ctx, c)
	err = f.applyUpdates(ctx, c)
	if mutant.Planted == mutant.IndexLostOnReconnect {
		mutant.Lost.Store(true)
	}
	return err
}

func (f *bucketWatcher) look(ctx context.Context) (jetstream.StreamInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, followAsk)
	defer cancel()
	return f.js.StreamInfo(ctx, f.stream())
}

// rewound reports whether the stream was replaced or lost its end since the index read it. A leader
// without a quorum can look the same. So rewound first writes to the stream, which needs a quorum.
func (f *bucketWatcher) rewound(ctx context.Context, info jetstream.StreamInfo) (bool, error) {
	known, created := f.cache.lineageOf(f.bucket), createdOf(info)
	if known == "" && f.revision() == 0 {
		f.cache.setLineage(f.bucket, created)
		return false, nil
	}
	if known == created && info.State.LastSeq >= f.revision() {
		return false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, fenceTimeout)
	defer cancel()
	seq, err := f.js.Publish(ctx, streams.KeySubject(f.name, access.FenceKey), nil, []byte(f.cache.node), nil)
	if err != nil {
		return false, fmt.Errorf("write to the stream: %w", err)
	}
	again, err := f.look(ctx)
	if err != nil {
		return false, fmt.Errorf("look at the stream: %w", err)
	}
	now := createdOf(again)
	if now == known && seq > f.revision() {
		return false, nil
	}
	if now == known {
		assert.Unreachable("A bucket of the control plane lost its end", map[string]any{"bucket": f.name,
			"applied": f.revision(), "last": seq})
	}
	f.cache.rewinds.Add(1)
	f.log.Error("a bucket was replaced or went backwards: read it again", "bucket", f.name, "applied", f.revision(),
		"last", seq, "created", now, "was", known)
	return true, nil
}

func createdOf(info jetstream.StreamInfo) string { return info.Created.UTC().Format(time.RFC3339Nano) }

// replace reads the whole bucket and then replaces it in the index.
func (f *bucketWatcher) replace(ctx context.Context) error {
	info, err := f.look(ctx)
	if err != nil {
		return err
	}
	c, err := f.consume(ctx, 0)
	if err != nil {
		return err
	}
	defer c.stop() //nolint:contextcheck // also after ctx has ended
	var all []access.Record
	last := uint64(0)
	for c.pending > 0 {
		batch, err := c.next(ctx)
		if err != nil {
			return err
		}
		for _, r := range batch {
			last = max(last, r.Revision)
		}
		all = append(all, batch...)
	}
	f.cache.replace(f.bucket, createdOf(info), last, all)
	return nil
}

// applyUpdates applies what the consumer delivers, and what it missed.
func (f *bucketWatcher) applyUpdates(ctx context.Context, c *consumer) error {
	every := followReconcile
	if limit := f.cache.maxStale; limit > 0 { // an older index lets nobody in
		every = min(every, max(limit/followPerLimit, followAsk))
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	reconcile, look := tick.Every(ctx, every), tick.Every(ctx, followLook)
	soon := time.NewTimer(followHint)
	defer soon.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case m := <-c.msgs:
			batch, err := c.batch(m)
			if err != nil {
				return err
			}
			f.cache.Apply(batch)
			if !f.cache.isSynced(f.bucket) {
				f.confirm(ctx, c)
			}
		case <-f.hints:
			soon.Reset(followHint)
		case <-soon.C:
			if f.hinted.Load() > f.revision() && c.pending == 0 {
				f.fetch(ctx)
			}
		case <-reconcile:
			if time.Since(c.heard) > followSilence {
				return errors.New("the consumer is silent")
			}
			f.confirm(ctx, c)
		case <-look:
			if f.replaced(ctx) {
				return errors.New("the stream was replaced")
			}
		}
	}
}

// confirm asks the leader whether the index is complete, once the consumer has nothing more. The
// consumer cannot know that: it may read a replica that is behind, or still empty.
func (f *bucketWatcher) confirm(ctx context.Context, c *consumer) {
	if asked := time.Now(); c.pending == 0 && f.fetch(ctx) && f.readBindings(ctx) && f.readRoles(ctx) {
		f.cache.caughtUp(f.bucket, asked)
	}
}

// replaced reports whether the stream is another one than before, or lost its end.
func (f *bucketWatcher) replaced(ctx context.Context) bool {
	info, err := f.look(ctx)
	return err == nil && (createdOf(info) != f.cache.lineageOf(f.bucket) || info.State.LastSeq < f.revision())
}

// fetch reads from the leader, one by one, the records that the consumer has not delivered yet. It
// reports whether the leader has no more.
func (f *bucketWatcher) fetch(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, followAsk)
	defer cancel()
	for {
		m, err := f.js.Next(ctx, f.stream(), f.revision()+1, ">")
		if err != nil || m.Seq == 0 {
			return err == nil // an error is an election: the age of the index says it
		}
		f.cache.Apply([]access.Record{f.record(m.Subject, m.Seq, m.Header, m.Data)})
	}
}

func (f *bucketWatcher) record(subject string, seq uint64, h nats.Header, data []byte) access.Record {
	r := access.Record{Bucket: f.bucket, Key: strings.TrimPrefix(subject, streams.KeySubject(f.name, "")),
		Revision: seq, Value: data}
	if op := h.Get("KV-Operation"); (op == "DEL" || op == "PURGE") && !access.IsBinding(f.bucket, r.Key) {
		r.Value = nil
	}
	if mutant.Planted == mutant.WatcherSkips && seq%8 == 0 || mutant.Planted == mutant.IndexLostOnReconnect &&
		mutant.Lost.Load() {
		r.Key = access.FenceKey
	}
	return r
}

// consumer is an ordered push consumer in one node's memory.
type consumer struct {
	f       *bucketWatcher
	name    string
	sub     *nats.Subscription
	msgs    chan *nats.Msg
	done    context.CancelFunc
	seq     uint64 // consumer sequence of the last delivered message
	pending uint64 // messages to come
	heard   time.Time
}

// consume starts after a revision. After 0 it starts with the last message of each key.
func (f *bucketWatcher) consume(ctx context.Context, after uint64) (*consumer, error) {
	life, done := context.WithCancel(ctx)
	c := &consumer{f: f, msgs: make(chan *nats.Msg, followQueue), done: done, heard: time.Now()}
	inbox := f.js.NC.NewInbox()
	sub, err := f.js.NC.Subscribe(inbox, func(m *nats.Msg) {
		select {
		case c.msgs <- m:
		case <-life.Done():
		}
	})
	if err != nil {
		done()
		return nil, err
	}
	c.sub = sub
	cfg := map[string]any{
		"deliver_subject": inbox, "ack_policy": "none", "replay_policy": "instant", "max_deliver": 1,
		"flow_control":   true,
		"idle_heartbeat": followHeartbeat, "inactive_threshold": followIdle, "mem_storage": true, "num_replicas": 1,
	}
	if after == 0 {
		cfg["deliver_policy"], cfg["filter_subject"] = "last_per_subject", streams.KeySubject(f.name, ">")
	} else {
		cfg["deliver_policy"], cfg["opt_start_seq"] = "by_start_sequence", after+1
	}
	var resp struct {
		Name    string `json:"name"`
		Pending uint64 `json:"num_pending"`
	}
	ask, cancel := context.WithTimeout(ctx, fenceTimeout)
	defer cancel()
	if err := f.js.Call(ask, "$JS.API.CONSUMER.CREATE."+f.stream(),
		map[string]any{"stream_name": f.stream(), "config": cfg}, &resp); err != nil {
		c.stop() //nolint:contextcheck // also after ctx has ended
		return nil, err
	}
	c.name, c.pending = resp.Name, resp.Pending
	return c, nil
}

// stop deletes the consumer. If the request is lost, nats-server removes the consumer by itself.
func (c *consumer) stop() {
	c.done()
	_ = c.sub.Unsubscribe()
	if c.name != "" {
		body, _ := json.Marshal(struct{}{})
		_ = c.f.js.NC.Publish("$JS.API.CONSUMER.DELETE."+c.f.stream()+"."+c.name, body)
	}
}

// next waits for the next batch.
func (c *consumer) next(ctx context.Context) ([]access.Record, error) {
	t := time.NewTimer(followSilence)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-t.C:
		return nil, errors.New("the consumer is silent")
	case m := <-c.msgs:
		return c.batch(m)
	}
}

// batch returns the message and those that are already buffered.
func (c *consumer) batch(m *nats.Msg) ([]access.Record, error) {
	c.heard = time.Now()
	var out []access.Record
	for {
		r, err := c.take(m)
		if err != nil {
			return nil, err
		}
		if r != nil {
			out = append(out, *r)
		}
		if len(out) == followBatch {
			return out, nil
		}
		select {
		case m = <-c.msgs:
		default:
			return out, nil
		}
	}
}

// take returns nil for control messages.
func (c *consumer) take(m *nats.Msg) (*access.Record, error) {
	if len(m.Data) == 0 && m.Header.Get("Status") != "" {
		return nil, c.control(m)
	}
	meta, err := m.Metadata()
	if err != nil {
		return nil, fmt.Errorf("read a message's metadata: %w", err)
	}
	if meta.Sequence.Consumer != c.seq+1 {
		return nil, fmt.Errorf("the consumer skipped from %d to %d", c.seq, meta.Sequence.Consumer)
	}
	c.seq, c.pending = meta.Sequence.Consumer, meta.NumPending
	r := c.f.record(m.Subject, meta.Sequence.Stream, m.Header, m.Data)
	return &r, nil
}

// control answers flow control and detects gaps by heartbeats.
func (c *consumer) control(m *nats.Msg) error {
	if m.Header.Get("Status") != "100" {
		return fmt.Errorf("the consumer ended: %s %s", m.Header.Get("Status"), m.Header.Get("Description"))
	}
	if m.Reply != "" {
		return m.Respond(nil)
	}
	if stalled := m.Header.Get(consumerStalled); stalled != "" {
		if err := c.f.js.NC.Publish(stalled, nil); err != nil {
			return err
		}
	} else {
		c.pending = 0 // the consumer is idle; nats-server counts too many while its replica catches up
	}
	if last := m.Header.Get(lastConsumerSeq); last != "" && last != fmt.Sprint(c.seq) {
		return fmt.Errorf("the consumer is at %s, but %d was delivered", last, c.seq)
	}
	return nil
}
