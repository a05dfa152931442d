package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/sut/base/await"
)

const (
	recreateEvery = 100 * time.Millisecond // between two attempts to create or to delete a stream
	shortReadWait = 30 * time.Second       // for a leader, until a short-lived stream is deleted unread
	staleFor      = 10 * time.Second       // that a node can answer for a stream that was deleted
)

// ShortLived is clients that each create a stream, publish to it, read it back, delete it, and then
// create it again. The record has a target for each of these streams: "TEMP-0/3" is the third one
// that was called TEMP-0.
//
// A request without an answer may take effect at any later time, also on the next stream of that
// name. So a name is used again only if every request about it was answered.
type ShortLived struct {
	Target   string  // the names of the streams begin with it; "" means "TEMP"
	Clients  int     // 0 means 3
	Messages int     // in each stream; 0 means 10
	Rate     float64 // messages a second and client; 0 means 20

	lives []life
	Group
}

// life is the present stream of a client.
type life struct {
	stream string
	count  int  // of the streams with that name
	exists bool // it was created, and no request to delete it was sent
	unsure bool // a request about it was not answered, or it may still exist
	names  int  // that the client has used
	sent   int  // messages, to all streams of the client

	own []string // ids of the messages to the present stream
}

func (l *life) target() string { return fmt.Sprintf("%s/%d", l.stream, l.count) }

func (l *life) subject() string { return strings.ToLower(l.stream) }

var _ Workload = (*ShortLived)(nil)

// Name implements Workload.
func (w *ShortLived) Name() string { return "short-lived streams " + cmp.Or(w.Target, "TEMP") }

// Setup implements Workload.
func (w *ShortLived) Setup(ctx context.Context, e *Env) error {
	w.Target, w.Messages = cmp.Or(w.Target, "TEMP"), cmp.Or(w.Messages, 10)
	w.lives = make([]life, cmp.Or(w.Clients, 3))
	return w.Connect(ctx, e, "temp", len(w.lives))
}

// Run implements Workload.
func (w *ShortLived) Run(ctx context.Context, e *Env) error {
	return w.Each(ctx, e, func(c *Client, i int) int {
		l, pacer := &w.lives[i], e.Pacer(cmp.Or(w.Rate, 20))
		for ctx.Err() == nil {
			if !l.exists {
				if l.stream == "" || l.unsure {
					*l = life{stream: fmt.Sprintf("%s-%d-%d", w.Target, i, l.names), names: l.names + 1, sent: l.sent}
				}
				l.count++
				l.own = nil
				l.exists = w.create(ctx, c, l)
			}
			for n := 0; l.exists && n < w.Messages && pacer.Wait(ctx); n++ {
				w.publish(ctx, c, l, l.target())
				pacer.CatchUp()
			}
			if ctx.Err() != nil {
				break // Drain reads the last stream
			}
			reading, cancel := context.WithTimeout(context.WithoutCancel(ctx), shortReadWait)
			_ = w.read(reading, c, l) // the record says so
			cancel()
			l.exists = false // so Drain does not read it: an unanswered request may delete it at any time
			if deleted := w.delete(ctx, c, l); !deleted {
				l.unsure = true
			} else if !l.unsure {
				w.publish(ctx, c, l, l.stream) // must be refused
			}
		}
		return 0
	})
}

// create repeats the request until it succeeds.
func (w *ShortLived) create(ctx context.Context, c *Client, l *life) bool {
	cfg := jetstream.StreamConfig{Name: l.stream, Subjects: []string{l.subject()}, Replicas: c.env.defaultReplicas()}
	for {
		op := history.Op{Kind: history.Make, Target: l.target(), Value: fmt.Sprintf("R%d", cfg.Replicas)}
		if l.do(ctx, c, &op, func(ctx context.Context) error {
			_, err := c.JS.CreateStream(ctx, c.env.applyStreamRules(cfg))
			return err
		}) {
			return true
		}
		if !await.Sleep(ctx, recreateEvery) {
			return false
		}
	}
}

// delete repeats the request until it succeeds, or the stream does not exist. An earlier attempt
// may have deleted it without an answer. Otherwise the cluster has lost it, or a node has answered
// that was behind.
func (w *ShortLived) delete(ctx context.Context, c *Client, l *life) bool {
	for unanswered := false; ; {
		missing := false
		op := history.Op{Kind: history.Drop, Target: l.target()}
		switch deleted := l.do(ctx, c, &op, func(ctx context.Context) error {
			err := c.JS.DeleteStream(ctx, l.stream)
			missing = errors.Is(err, jetstream.ErrStreamNotFound)
			return err
		}); {
		case deleted, missing && unanswered:
			return true
		case missing:
			if c.describe(ctx, l.stream, describeTimeout).Status == history.StreamAbsent {
				return true
			}
		case op.Outcome == history.Unknown:
			unanswered = true
		}
		if !await.Sleep(ctx, recreateEvery) {
			return false
		}
	}
}

// do makes one request, and notes whether it was answered.
func (l *life) do(ctx context.Context, c *Client, op *history.Op, f func(ctx context.Context) error) bool {
	out := c.Do(ctx, op, opTimeout, f)
	l.unsure = l.unsure || out == history.Unknown
	return out == history.OK
}

// publish sends a message once.
func (w *ShortLived) publish(ctx context.Context, c *Client, l *life, target string) {
	l.sent++
	op := history.Op{Kind: history.Publish, Target: target, Key: l.subject(), Value: c.uniqueID(l.sent)}
	l.own = append(l.own, op.Value)
	l.do(ctx, c, &op, func(ctx context.Context) error {
		m := &nats.Msg{Subject: op.Key, Data: payload(op.Value, 0)}
		return c.store(ctx, &op, l.stream, m, jetstream.WithMsgID(op.Value))
	})
}

// read reads the stream back. One that does not exist, although it was created, has no messages.
func (w *ShortLived) read(ctx context.Context, c *Client, l *life) error {
	_ = pace.Until(ctx, staleFor, recreateEvery, func(ctx context.Context) error { // else the claims judge it
		return w.present(ctx, c, l)
	})
	err := c.drain(ctx, l.target(), l.stream, streamItem)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		c.env.Recorder.Drain(history.Drain{Target: l.target(), Complete: true})
	}
	return err
}

var errEarlier = errors.New("a message of an earlier stream was read")

// present returns an error while messages of an earlier stream can be read. A node that was cut off while
// it led that stream answers until it learns that the stream was deleted.
func (w *ShortLived) present(ctx context.Context, c *Client, l *life) error {
	ms, _, err := c.readAll(ctx, l.stream)
	if err == nil && slices.ContainsFunc(ms, func(m *message) bool { return !slices.Contains(l.own, idOf(m.Data)) }) {
		return errEarlier
	}
	return nil
}

// Drain implements Workload.
func (w *ShortLived) Drain(ctx context.Context, _ *Env) error {
	c, err := w.Connected()
	if err != nil {
		return err
	}
	var errs []error
	for i := range w.lives {
		if w.lives[i].exists {
			errs = append(errs, w.read(ctx, c, &w.lives[i]))
		}
	}
	return errors.Join(errs...)
}
