package workload

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/base/await"
)

const trimEvery = time.Second

// Recent is publishers to a stream that keeps only its last messages. Another client purges the
// stream, and changes how many it keeps.
type Recent struct {
	Target  string  // the stream; "" means "RECENT"
	Rate    float64 // messages a second and publisher; 0 means 10
	MaxMsgs int     // at first; 0 means 40
	// SameLimit makes the updates of the stream change only its description.
	SameLimit bool

	publishers *Streams
	Group      // the client that purges
}

var _ Workload = (*Recent)(nil)

// Name implements Workload.
func (w *Recent) Name() string { return "purges of " + cmp.Or(w.Target, "RECENT") }

// Setup implements Workload.
func (w *Recent) Setup(ctx context.Context, e *Env) error {
	w.Target, w.MaxMsgs = cmp.Or(w.Target, "RECENT"), cmp.Or(w.MaxMsgs, 40)
	label := strings.ToLower(w.Target)
	w.publishers = &Streams{Label: label, Target: w.Target, Subjects: []string{label + ".>"}, Rate: cmp.Or(w.Rate, 10),
		adjust: func(cfg *jetstream.StreamConfig) { cfg.MaxMsgs = int64(w.MaxMsgs) }}
	if err := w.publishers.Setup(ctx, e); err != nil {
		return err
	}
	return w.Connect(ctx, e, "trimmer", 1)
}

// Run implements Workload.
func (w *Recent) Run(ctx context.Context, e *Env) error {
	if w.publishers == nil {
		return ErrNotSetUp
	}
	published := make(chan error, 1)
	go func() { published <- w.publishers.Run(ctx, e) }()
	c := w.Members[0]
	for n := 0; await.Sleep(ctx, trimEvery); n++ {
		switch {
		case n%2 == 0:
			w.purge(ctx, c)
		case w.SameLimit:
			w.edit(ctx, c, w.MaxMsgs)
		default:
			w.edit(ctx, c, w.MaxMsgs>>(n/2%3)) // all, a half, a quarter
		}
	}
	return <-published
}

// purge removes about half of the messages, the older ones.
func (w *Recent) purge(ctx context.Context, c *Client) {
	st, err := c.state(ctx, w.Target)
	if err != nil || st.msgs < 2 {
		return // the next purge follows soon
	}
	op := history.Op{Kind: history.Purge, Target: w.Target, Prev: st.first + st.msgs/2}
	c.Do(ctx, &op, opTimeout, func(ctx context.Context) error {
		s, err := c.JS.Stream(ctx, w.Target)
		if err != nil {
			return err
		}
		return s.Purge(ctx, jetstream.WithPurgeSequence(op.Prev))
	})
}

// edit changes how many messages the stream keeps.
func (w *Recent) edit(ctx context.Context, c *Client, limit int) {
	op := history.Op{Kind: history.Edit, Target: w.Target, Prev: uint64(limit)}
	c.Do(ctx, &op, opTimeout, func(ctx context.Context) error {
		s, err := c.JS.Stream(ctx, w.Target)
		if err != nil {
			return err
		}
		cfg := s.CachedInfo().Config
		cfg.MaxMsgs, cfg.Description = int64(limit), "updated at "+time.Now().Format(time.TimeOnly)
		_, err = c.JS.UpdateStream(ctx, cfg)
		return err
	})
}

// Drain implements Workload.
func (w *Recent) Drain(ctx context.Context, e *Env) error {
	if w.publishers == nil {
		return ErrNotSetUp
	}
	return w.publishers.Drain(ctx, e)
}

// Close implements Workload.
func (w *Recent) Close() {
	w.Group.Close()
	if w.publishers != nil {
		w.publishers.Close()
	}
}
