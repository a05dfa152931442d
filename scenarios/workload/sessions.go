package workload

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/mod/semver"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/sut/base/await"
)

// ExpiringSession is the prefix of keys that expire. Other keys are deleted or purged.
const ExpiringSession = "ttl."

// NoKeyTTLs is the key under which an event names the bucket of [Sessions] whose server is too old for TTLs.
const NoKeyTTLs = "no_key_ttls"

const (
	sessionsRead   = 60               // a client reads its last ones, removed or not
	sessionsMarked = 10 * time.Minute // how long the bucket keeps the markers of expired keys
	createShare    = 0.3
	removeShare    = 0.15
)

// Sessions creates keys, reads them, and removes them: it deletes or purges some, and the others
// expire. No key is used again. A bucket that exists stays as it is. Before nats-server 2.11, no key
// gets a TTL.
type Sessions struct {
	Target  string        // the bucket
	Clients int           // 0 means 3
	Rate    float64       // operations a second and client
	TTL     time.Duration // of keys that expire, in whole seconds; 0 for no such keys
	NoPurge bool          // for a bucket that allows no roll-ups
	// Keeps is how many of its first keys without a TTL each client never removes. They must outlast all faults.
	Keeps int

	Group
}

var _ Workload = (*Sessions)(nil)

// Name implements Workload.
func (w *Sessions) Name() string { return "short-lived keys of " + w.Target }

// Setup implements Workload.
func (w *Sessions) Setup(ctx context.Context, e *Env) error {
	if err := w.Connect(ctx, e, "session", cmp.Or(w.Clients, 3)); err != nil {
		return err
	}
	bucket := jetstream.KeyValueConfig{Bucket: w.Target, Replicas: e.defaultReplicas(), History: 1}
	if slices.ContainsFunc(w.Members, lacksMessageTTLs) {
		w.TTL = 0
		e.Recorder.Event(history.Event{Kind: "note", Name: "the server has no per-key TTLs",
			Data: map[string]any{NoKeyTTLs: w.Target}})
	} else {
		bucket.LimitMarkerTTL = sessionsMarked
	}
	return w.Members[0].ensureBucket(ctx, bucket)
}

// lacksMessageTTLs reports whether a client's server would ignore the header Nats-TTL.
func lacksMessageTTLs(c *Client) bool {
	line := semver.MajorMinor("v" + c.nc.ConnectedServerVersion())
	return line != "" && semver.Compare(line, "v2.11") < 0
}

// Run implements Workload.
func (w *Sessions) Run(ctx context.Context, e *Env) error {
	return w.Each(ctx, e, func(c *Client, i int) int {
		rng := c.RandFor(c.Name)
		var keys, removable []string
		kept := 0
		return pace.Closed(ctx, e.Pacer(w.Rate), func(n int) {
			switch x := rng.Float64(); {
			case len(keys) == 0 || x < createShare:
				key, ok := w.create(ctx, c, rng, n)
				if !ok {
					return // it may exist, and is not read
				}
				keys = append(keys[max(0, len(keys)-sessionsRead):], key)
				switch {
				case strings.HasPrefix(key, ExpiringSession):
				case kept < w.Keeps:
					kept++
				default:
					removable = append(removable, key)
				}
			case len(removable) > 0 && x < createShare+removeShare:
				w.remove(ctx, c, removable[0])
				removable = removable[1:]
			default:
				op := history.Op{Kind: history.Get, Target: w.Target, Key: keys[rng.IntN(len(keys))]}
				c.Do(ctx, &op, opTimeout, func(ctx context.Context) error { return c.kvOp(ctx, w.Target, &op) })
			}
		})
	})
}

func (w *Sessions) create(ctx context.Context, c *Client, rng *rand.Rand, n int) (key string, ok bool) {
	value := c.uniqueID(n)
	op := history.Op{Kind: history.Create, Target: w.Target, Key: "kept." + value, Value: value}
	opts := []jetstream.PublishOpt{jetstream.WithExpectLastSequencePerSubject(0)}
	if expires := rng.IntN(2) == 0; expires && w.TTL > 0 {
		op.Key, op.TTL = ExpiringSession+value, int64(w.TTL)
		opts = append(opts, jetstream.WithMsgTTL(w.TTL))
	}
	return op.Key, w.write(ctx, c, &op, &nats.Msg{Data: []byte(value)}, opts...) == history.OK
}

// remove deletes or purges a key, once: without an answer it may be there or not.
func (w *Sessions) remove(ctx context.Context, c *Client, key string) {
	op := history.Op{Kind: history.Delete, Target: w.Target, Key: key}
	m := &nats.Msg{Header: nats.Header{kvOperation: {"DEL"}}}
	if !w.NoPurge && Hash(key)%2 == 0 {
		op.Value = "purge"
		m.Header = nats.Header{kvOperation: {"PURGE"}, jetstream.MsgRollup: {jetstream.MsgRollupSubject}}
	}
	w.write(ctx, c, &op, m)
}

func (w *Sessions) write(ctx context.Context, c *Client, op *history.Op, m *nats.Msg,
	opts ...jetstream.PublishOpt) history.Outcome {
	m.Subject = bucketSubject(w.Target, op.Key)
	return c.Do(ctx, op, opTimeout, func(ctx context.Context) error {
		return c.store(ctx, op, bucketStream(w.Target), m, opts...)
	})
}

// Drain implements Workload: it reads the bucket once the last keys should have expired.
func (w *Sessions) Drain(ctx context.Context, _ *Env) error {
	if !await.Sleep(ctx, w.TTL+time.Second) {
		return fmt.Errorf("wait for the last keys to expire: %w", context.Cause(ctx))
	}
	return w.drainBucket(ctx, w.Target)
}
