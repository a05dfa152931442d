// Package crowd is a workload that tests group commit on a stream with one replica. Many clients publish at once, so
// that the server syncs their messages to disk in groups, while a worker consumes the stream and readers poll it. A
// ledger notes every message and sequence that any client sees.
//
// The caller creates a stream with [Kind.Create], crashes the node during [Stream.Work], and calls [Stream.Verify]
// after the restart. The server must not reveal a message before it is durable, so everything in the ledger must
// still be in the stream, unless the stream's limits or retention policy removed it.
//
// Streams that evict messages have a second consumer, "holder", which never acknowledges. It must therefore be
// able to deliver every message that the stream has after the restart.
package crowd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
)

const (
	smallBlockLimit = 127_000 // max_bytes for which the server uses 32 KB blocks; the clients stay below it
	ackWait         = 500 * time.Millisecond
	callTimeout     = 2 * time.Second
	retryTimeout    = 30 * time.Second
	poll            = 20 * time.Millisecond
)

// A Kind is a stream configuration, together with any extra activity of the stream's clients.
type Kind struct {
	Name, What string // What describes the stream in a sentence

	config  jetstream.StreamConfig
	batches bool // one more publisher sends atomic batches
	padding int  // bytes of filler in each message; 0 for the default
	scales  bool // the stream is scaled to three replicas and back
}

// Kinds returns all kinds of streams.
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

// EvictsOnPublish reports whether each publish evicts the previous message on its subject.
func (k Kind) EvictsOnPublish() bool { return k.config.MaxMsgsPerSubject == 1 }

// WithLargeMessages returns a variant of k with messages of about ten disk pages, and blocks that hold several groups
// of them.
func (k Kind) WithLargeMessages() Kind {
	k.padding = 40_000
	k.config.MaxBytes = 8 << 20
	return k
}

// A Stream is a stream under test, with its clients. Its Name is the Kind's name, made unique within the run.
type Stream struct {
	Kind

	env               *workload.Env
	client            *workload.Client
	stream            jetstream.Stream
	consumer          jetstream.Consumer
	nonAckingConsumer jetstream.Consumer // acknowledges nothing; nil unless the stream evicts
	ledger            *ledger
}

// Create creates a stream of kind k and its consumers. It also stores one message from each publisher, so that there
// is data to lose from the start.
func (k Kind) Create(ctx context.Context, env *workload.Env, client *workload.Client) (*Stream, error) {
	s := &Stream{Kind: k, env: env, client: client, ledger: newLedger()}
	s.Name = env.Label(k.Name)
	c := &s.config
	c.Name = s.Name
	c.Subjects = []string{s.Name + ".*"}
	c.Replicas = 1
	// One of the readers uses direct gets.
	c.AllowDirect = true
	c.MaxBytes = cmp.Or(c.MaxBytes, smallBlockLimit)
	err := s.retry(ctx, "create", func(ctx context.Context, _ *history.Op) (err error) {
		if s.stream, err = client.JS.CreateStream(ctx, *c); err == nil {
			s.consumer, err = s.stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "worker", AckWait: ackWait})
		}
		if evicts := c.MaxMsgs > 0 || c.MaxMsgsPerSubject > 0; err == nil && evicts {
			s.nonAckingConsumer, err = s.stream.CreateConsumer(ctx,
				jetstream.ConsumerConfig{Durable: "holder", AckWait: ackWait})
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return s, s.publishOneEach(ctx)
}

// Node returns the name of the node on which the stream was created.
func (s *Stream) Node() string { return s.stream.CachedInfo().Cluster.Leader }

// HighestSeenSeq returns the highest sequence that a client has seen.
func (s *Stream) HighestSeenSeq() uint64 {
	s.ledger.mu.Lock()
	defer s.ledger.mu.Unlock()
	return s.ledger.last
}

// A Result is the outcome of [Stream.Verify]. Its slices hold stream sequences, and are empty if the server is
// correct.
type Result struct {
	Seen     int      // number of messages that clients had seen
	Lost     []uint64 // seen but now missing, and not removed by a limit or by retention
	Returned []uint64 // work queue messages that are back although their ack was confirmed
	Skipped  []uint64 // in the stream, but not delivered by the worker's consumer or nonAckingConsumer
}

// Verify compares the stream with the ledger, before anything else changes the stream. It then publishes new messages
// and checks that the worker gets them, which fails if the consumer's position is ahead of the stream.
func (s *Stream) Verify(ctx context.Context) (r Result, _ error) {
	afterRestart, err := s.contents(ctx)
	if err != nil {
		return r, err
	}
	r.Seen, r.Lost, r.Returned = s.ledger.compare(afterRestart, s.config)
	if r.Skipped, err = s.notRedelivered(ctx, afterRestart); err != nil {
		return r, err
	}
	if err := s.publishOneEach(ctx); err != nil {
		return r, err
	}
	withNewMessages, err := s.contents(ctx)
	if err != nil {
		return r, err
	}
	limited, cancel := context.WithTimeout(ctx, retryTimeout)
	defer cancel()
	err = s.consumeWhile(limited, func() {
		await.Until(limited, poll, func() bool { return len(s.ledger.undelivered(withNewMessages)) == 0 })
	})
	if err != nil {
		return r, err
	}
	r.Skipped = append(r.Skipped, s.ledger.undelivered(withNewMessages)...)
	return r, ctx.Err()
}

// notRedelivered returns the sequences in due that nonAckingConsumer does not deliver now, although it has no acks for
// them.
func (s *Stream) notRedelivered(ctx context.Context, due contents) ([]uint64, error) {
	if s.nonAckingConsumer == nil {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, retryTimeout)
	defer cancel()
	again := newLedger()
	stop, err := s.consume(s.nonAckingConsumer,
		func(seq uint64, m jetstream.Msg) { again.delivered(seq, m.Subject(), m.Data()) })
	if err != nil {
		return nil, err
	}
	defer stop()
	await.Until(ctx, poll, func() bool { return len(again.undelivered(due)) == 0 })
	return again.undelivered(due), nil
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

// publishOneEach has every publisher store one message without padding, and retries until all succeed.
func (s *Stream) publishOneEach(ctx context.Context) error {
	return pace.Until(ctx, retryTimeout, poll, func(ctx context.Context) error { return s.publishAll(ctx, 1, 0) })
}

// contents reads the stream's last sequence and the messages that it holds now.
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

// A call makes one request, and stores what the reply showed in op.
type call func(ctx context.Context, op *history.Op) error

// record runs f once, and adds it to the run's history as a request that is labelled with what.
func (s *Stream) record(ctx context.Context, what string, f call) (err error) {
	op := history.Op{Kind: history.Request, Target: s.Name, Key: what}
	s.client.Do(ctx, &op, callTimeout, func(ctx context.Context) error {
		err = f(ctx, &op)
		return err
	})
	if err != nil {
		return fmt.Errorf("stream %s: %s: %w", s.Name, what, err)
	}
	return nil
}

func (s *Stream) retry(ctx context.Context, what string, f call) error {
	return pace.Until(ctx, retryTimeout, poll, func(ctx context.Context) error { return s.record(ctx, what, f) })
}
