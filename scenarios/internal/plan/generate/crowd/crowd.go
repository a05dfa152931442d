// Package crowd gives a stream with one replica many publishers at once, a worker and readers. It notes all that they
// see, and compares that with what the stream has later.
package crowd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/scenarios/workload/pace"
	"github.com/unibus/unibus/sut/await"
)

const (
	smallBlocks = 127_000 // a max_bytes that gives blocks of 32 KB; the clients stay below it
	ackWait     = 500 * time.Millisecond
	callWithin  = 2 * time.Second
	patience    = 30 * time.Second
	poll        = 20 * time.Millisecond
)

// A Kind is the settings of a stream, and what its clients do besides the usual.
type Kind struct {
	Name, What string

	config  jetstream.StreamConfig
	batches bool // one more publisher sends atomic batches
	padding int  // in place of the usual one
	scales  bool // to three replicas and back
}

// Kinds returns all.
func Kinds() []Kind {
	return []Kind{
		{Name: "ring", What: "a stream with max_msgs", config: jetstream.StreamConfig{MaxMsgs: 40}},
		{Name: "bucket", What: "a bucket", config: jetstream.StreamConfig{MaxMsgsPerSubject: 1}},
		{Name: "queue", What: "a work queue", config: jetstream.StreamConfig{Retention: jetstream.WorkQueuePolicy}},
		{Name: "batches", What: "a stream with atomic batches", config: jetstream.StreamConfig{AllowAtomicPublish: true},
			batches: true},
		{Name: "scaled", What: "a stream that is scaled to three replicas and back", scales: true},
	}
}

// Replaces reports whether each publish evicts the one before it on its subject.
func (k Kind) Replaces() bool { return k.config.MaxMsgsPerSubject == 1 }

// Large has messages of ten pages, and blocks that hold several groups of them.
func (k Kind) Large() Kind {
	k.padding, k.config.MaxBytes = 40_000, 8<<20
	return k
}

// A Stream has a name of its own, which begins with that of its Kind.
type Stream struct {
	Kind

	env      *workload.Env
	client   *workload.Client
	stream   jetstream.Stream
	consumer jetstream.Consumer
	holder   jetstream.Consumer // acknowledges nothing; nil unless the stream evicts
	ledger   *ledger
}

// Create also stores a message of each publisher, so that there is something to lose from the start.
func (k Kind) Create(ctx context.Context, env *workload.Env, client *workload.Client) (*Stream, error) {
	s := &Stream{Kind: k, env: env, client: client, ledger: newLedger()}
	s.Name = env.Label(k.Name)
	c := &s.config
	c.Name, c.Subjects, c.AllowDirect = s.Name, []string{s.Name + ".*"}, true
	c.MaxBytes = cmp.Or(c.MaxBytes, smallBlocks)
	err := s.retry(ctx, "create", func(ctx context.Context, _ *history.Op) (err error) {
		if s.stream, err = client.JS.CreateStream(ctx, *c); err == nil {
			s.consumer, err = s.stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "worker", AckWait: ackWait})
		}
		if evicts := c.MaxMsgs > 0 || c.MaxMsgsPerSubject > 0; err == nil && evicts {
			s.holder, err = s.stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "holder", AckWait: ackWait})
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return s, s.publishOneEach(ctx)
}

// Node has the stream at first.
func (s *Stream) Node() string { return s.stream.CachedInfo().Cluster.Leader }

// Reached returns the highest sequence that a client has seen.
func (s *Stream) Reached() uint64 {
	s.ledger.mu.Lock()
	defer s.ledger.mu.Unlock()
	return s.ledger.last
}

// A Result has sequences of a stream.
type Result struct {
	Seen     int      // messages that clients had seen
	Lost     []uint64 // of those, without a reason in the settings
	Returned []uint64 // jobs whose ack was confirmed
	Skipped  []uint64 // by a consumer
}

// Judge reads the stream before anything else changes it. New messages then show whether the consumer is ahead.
func (s *Stream) Judge(ctx context.Context) (r Result, _ error) {
	after, err := s.contents(ctx)
	if err != nil {
		return r, err
	}
	r.Seen, r.Lost, r.Returned = s.ledger.compare(after, s.config)
	r.Skipped = s.notHeld(ctx, after)
	if err := s.publishOneEach(ctx); err != nil {
		return r, err
	}
	due, err := s.contents(ctx)
	if err != nil {
		return r, err
	}
	limited, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	s.consumeWhile(limited, func() {
		await.Until(limited, poll, func() bool { return len(s.ledger.undelivered(due)) == 0 })
	})
	r.Skipped = append(r.Skipped, s.ledger.undelivered(due)...)
	return r, ctx.Err()
}

// notHeld returns the sequences that the holder does not get again, although it has acknowledged none.
func (s *Stream) notHeld(ctx context.Context, due contents) []uint64 {
	if s.holder == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	again := newLedger()
	defer s.consume(s.holder, func(seq uint64, m jetstream.Msg) { again.delivered(seq, m.Subject(), m.Data()) })()
	await.Until(ctx, poll, func() bool { return len(again.undelivered(due)) == 0 })
	return again.undelivered(due)
}

// Delete removes the stream.
func (s *Stream) Delete(ctx context.Context) error {
	return s.retry(ctx, "delete", func(ctx context.Context, _ *history.Op) error {
		if err := s.client.JS.DeleteStream(ctx, s.Name); !errors.Is(err, jetstream.ErrStreamNotFound) {
			return err
		}
		return nil
	})
}

func (s *Stream) publishOneEach(ctx context.Context) error {
	return pace.Until(ctx, patience, poll, func(ctx context.Context) error { return s.publishAll(ctx, 1, 0) })
}

func (s *Stream) contents(ctx context.Context) (c contents, _ error) {
	err := s.retry(ctx, "info", func(ctx context.Context, op *history.Op) error {
		err := s.getInfo(ctx, op)
		c.last = op.Seq
		return err
	})
	if err == nil {
		c.messages, err = s.client.Remaining(ctx, s.Name)
	}
	return c, err
}

// A call notes in op what its answer has shown.
type call func(ctx context.Context, op *history.Op) error

func (s *Stream) record(ctx context.Context, what string, f call) (err error) {
	op := history.Op{Kind: history.Request, Target: s.Name, Key: what}
	s.client.Do(ctx, &op, callWithin, func(ctx context.Context) error {
		err = f(ctx, &op)
		return err
	})
	if err != nil {
		return fmt.Errorf("stream %s: %s: %w", s.Name, what, err)
	}
	return nil
}

func (s *Stream) retry(ctx context.Context, what string, f call) error {
	return pace.Until(ctx, patience, poll, func(ctx context.Context) error { return s.record(ctx, what, f) })
}
