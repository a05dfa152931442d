package workload

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
)

// copyWait is how long a copy may take to catch up after the clients have stopped. nats-server
// waits up to 30 s for the answer to one request to the origin, and longer after each failure.
const copyWait = 75 * time.Second

// Copy is a stream that mirrors another one, or sources several. Nothing publishes to it. List it
// behind the workloads that write to its origins: it is read back after them.
type Copy struct {
	Target  string   // the copy; "KV_" and a name for the mirror of a bucket
	Mirror  string   // the stream that it mirrors, or
	Sources []string // the streams that it sources

	Group
}

var _ Workload = (*Copy)(nil)

// Name implements Workload.
func (w *Copy) Name() string { return "copy " + w.Target + " of " + strings.Join(w.origins(), " and ") }

func (w *Copy) origins() []string {
	if w.Mirror != "" {
		return []string{w.Mirror}
	}
	return w.Sources
}

// bucket is the mirrored bucket, or "".
func (w *Copy) bucket() string {
	bucket, _ := strings.CutPrefix(w.Mirror, bucketStream(""))
	if bucket == w.Mirror {
		return ""
	}
	return bucket
}

// Setup implements Workload: the origins must exist.
func (w *Copy) Setup(ctx context.Context, e *Env) error {
	if err := w.Connect(ctx, e, "copy", 1); err != nil {
		return err
	}
	cfg := jetstream.StreamConfig{Name: w.Target, Replicas: e.defaultReplicas()}
	if w.Mirror != "" {
		cfg.Mirror = &jetstream.StreamSource{Name: w.Mirror}
	}
	if w.bucket() != "" {
		cfg.MaxMsgsPerSubject = KVHistory // limits are not inherited
	}
	for _, name := range w.Sources {
		cfg.Sources = append(cfg.Sources, &jetstream.StreamSource{Name: name})
	}
	return w.Members[0].ensureStream(ctx, cfg)
}

// Drain implements Workload. It waits until the copy has caught up, and notes how long that took.
// It reads the copy back either way: claims judge it.
func (w *Copy) Drain(ctx context.Context, e *Env) error {
	c, err := w.Connected()
	if err != nil {
		return err
	}
	began := time.Now()
	late := pace.Until(ctx, copyWait, catchUpEvery, func(ctx context.Context) error { return w.behind(ctx, c) })
	detail := "it caught up"
	if late != nil {
		detail = Shorten(late.Error())
	}
	e.note("waited for "+w.Target, detail, map[string]any{"seconds": time.Since(began).Seconds()})
	item := streamItem
	if bucket := w.bucket(); bucket != "" {
		item = bucketItem(bucket)
	}
	return c.drain(ctx, w.Target, w.Target, item)
}

// behind compares a mirror's last sequence, or the number of messages, with the origins.
func (w *Copy) behind(ctx context.Context, c *Client) error {
	got, err := c.state(ctx, w.Target)
	if err != nil {
		return err
	}
	var want state
	for _, name := range w.origins() {
		st, err := c.state(ctx, name)
		if err != nil {
			return err
		}
		want.last, want.msgs = st.last, want.msgs+st.msgs
	}
	if w.Mirror != "" && got.last < want.last || got.msgs < want.msgs {
		return fmt.Errorf("%s has %d of %d messages, up to sequence %d", w.Target, got.msgs, want.msgs, got.last)
	}
	return nil
}
