package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/sut/base/await"
)

// Aging publishes messages to streams with a maximum age. The steps of a scenario call Publish,
// then Repeat and Count.
type Aging struct {
	Streams  []AgingStream
	Messages int // that Publish publishes to each stream

	published map[string][]string // message ids, by stream
	Group
}

// AgingStream is a stream whose messages, or message ids, expire. The messages of Publish have the
// subject "aging.STREAM".
type AgingStream struct {
	Name   string
	MaxAge time.Duration // of its messages; 0 means that they stay
	Window time.Duration // in which a message id is known; 0 means 2 minutes
	// ShortLived publishes a message that lives for one second, all the time. The server then always
	// has something to expire, and reads its clock. It needs nats-server 2.11.
	ShortLived bool
}

const (
	shortLife  = time.Second
	shortEvery = 250 * time.Millisecond
)

var _ Workload = (*Aging)(nil)

// Name implements Workload.
func (w *Aging) Name() string { return "messages that age" }

// Setup implements Workload.
func (w *Aging) Setup(ctx context.Context, e *Env) error {
	w.published = map[string][]string{}
	if err := w.Connect(ctx, e, "aging", len(e.Nodes())); err != nil {
		return err
	}
	for _, s := range w.Streams {
		err := w.Members[0].ensureStream(ctx, jetstream.StreamConfig{Name: s.Name, Subjects: []string{s.subject(), s.short()},
			Replicas: e.defaultReplicas(), MaxAge: s.MaxAge, Duplicates: cmp.Or(s.Window, dedupWindow),
			AllowMsgTTL: s.ShortLived})
		if err != nil {
			return err
		}
	}
	return nil
}

func (s AgingStream) subject() string { return "aging." + s.Name }
func (s AgingStream) short() string   { return "short." + s.Name }

// Run implements Workload: it publishes short-lived messages, which are not recorded.
func (w *Aging) Run(ctx context.Context, _ *Env) error {
	for await.Sleep(ctx, shortEvery) {
		for _, s := range w.Streams {
			if c, err := w.Connected(); s.ShortLived && err == nil {
				limited, cancel := context.WithTimeout(ctx, opTimeout)
				_, _ = c.JS.Publish(limited, s.short(), nil, jetstream.WithMsgTTL(shortLife)) // the next one follows soon
				cancel()
			}
		}
	}
	return nil
}

// Publish publishes the messages. It fails if one is not acknowledged.
func (w *Aging) Publish(ctx context.Context) error {
	for _, s := range w.Streams {
		for n := range w.Messages {
			c := w.Members[n%len(w.Members)]
			id := s.Name + "." + c.uniqueID(n)
			// The client's node may not know of a new stream yet.
			err := pace.Until(ctx, APITimeout, shortEvery, func(ctx context.Context) error {
				if _, out := s.publish(ctx, c, id); out != history.OK {
					return fmt.Errorf("the message %s of %s was not acknowledged", id, s.Name)
				}
				return nil
			})
			if err != nil {
				return err
			}
			w.published[s.Name] = append(w.published[s.Name], id)
		}
	}
	return nil
}

func (s AgingStream) publish(ctx context.Context, c *Client, id string) (dup bool, out history.Outcome) {
	op := history.Op{Kind: history.Publish, Target: s.Name, Key: s.subject(), Value: id}
	out = c.publish(ctx, &op, opTimeout, payload(id, 0))
	return op.Dup, out
}

// Repeat publishes every message of a stream again under the same id. It returns how many were
// refused as duplicates, and how many were stored again.
func (w *Aging) Repeat(ctx context.Context, stream string) (duplicates, stored int) {
	for n, id := range w.published[stream] {
		switch dup, out := (AgingStream{Name: stream}).publish(ctx, w.Members[n%len(w.Members)], id); {
		case out != history.OK:
		case dup:
			duplicates++
		default:
			stored++
		}
	}
	return duplicates, stored
}

// Count asks the leader of a stream how many of its messages have not expired.
func (w *Aging) Count(ctx context.Context, stream string, within time.Duration) (n int, err error) {
	c, err := w.Connected()
	if err != nil {
		return 0, err
	}
	subject := AgingStream{Name: stream}.subject()
	err = pace.Until(ctx, within, inspectEvery, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, APITimeout)
		defer cancel()
		s, err := c.JS.Stream(ctx, stream)
		if err != nil {
			return err
		}
		info, err := s.Info(ctx, jetstream.WithSubjectFilter(subject))
		if err == nil {
			n = int(info.State.Subjects[subject])
		}
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("count the messages of %s: %w", stream, err)
	}
	return n, nil
}

// Drain implements Workload.
func (w *Aging) Drain(ctx context.Context, _ *Env) error {
	var errs []error
	for _, s := range w.Streams {
		errs = append(errs, w.drain(ctx, s.Name))
	}
	return errors.Join(errs...)
}
