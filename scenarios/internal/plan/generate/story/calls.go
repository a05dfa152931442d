package story

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
)

// This file makes the calls of a [Story], a fixed sequence of publishes, purges and updates on one stream. Nodes may
// crash meanwhile, so each call is retried until it succeeds. Every attempt is recorded in the run's history.

const (
	callTimeout = 40 * time.Second // long enough for a leader election or two
	retryEvery  = 250 * time.Millisecond
	expiryLag   = time.Second // time for followers to expire messages; each has its own timer
)

// A call is one step of a story. It takes effect once, even if a node crash forces a retry.
type call func(ctx context.Context, s *Stream) error

// Stream runs a Story against its stream.
type Stream struct {
	Story
	Client *workload.Client

	last uint64 // the sequence of the latest publish
}

func payload(seq uint64) string { return fmt.Sprint("value-", seq) }

// Create creates the stream.
func (s *Stream) Create(ctx context.Context) error {
	cfg := s.config
	cfg.Name = s.Name
	cfg.Subjects = []string{s.Name + ".>"}
	cfg.Replicas = 3
	return s.record(ctx, "create", func(ctx context.Context) error {
		_, err := s.Client.JS.CreateStream(ctx, cfg)
		return err
	})
}

// Left returns the number of calls that remain.
func (s *Stream) Left() int { return len(s.calls) }

// Next makes the next call.
func (s *Stream) Next(ctx context.Context) error {
	next := s.calls[0]
	s.calls = s.calls[1:]
	return next(ctx, s)
}

// record retries f until it succeeds or callTimeout has passed. Each attempt is an operation in the history.
func (s *Stream) record(ctx context.Context, what string, f func(context.Context) error) error {
	return pace.Until(ctx, callTimeout, retryEvery, func(ctx context.Context) (err error) {
		op := history.Op{Kind: history.Request, Target: s.Name, Key: what}
		s.Client.Do(ctx, &op, workload.APITimeout, func(ctx context.Context) error {
			err = f(ctx)
			return err
		})
		return err
	})
}

// withStream is like record, but looks up the stream before each attempt, so that f sees current stream info.
func (s *Stream) withStream(ctx context.Context, what string, f func(context.Context, jetstream.Stream) error) error {
	return s.record(ctx, what, func(ctx context.Context) error {
		stream, err := s.Client.JS.Stream(ctx, s.Name)
		if err != nil {
			return err
		}
		return f(ctx, stream)
	})
}

// publish stores exactly one message. It uses no message ID, because deduplication could hide a Raft entry that is
// applied twice. Instead, a retry first checks whether the message was stored, and then publishes with an expected
// last sequence.
func (s *Stream) publish(ctx context.Context, subject string, h nats.Header) error {
	s.last++
	var retryOpts []jetstream.PublishOpt // nil until the first publish; every later publish has the expected sequence
	return s.withStream(ctx, "publish "+payload(s.last), func(ctx context.Context, stream jetstream.Stream) error {
		if retryOpts != nil && stream.CachedInfo().State.LastSeq == s.last {
			return nil // only the ack was lost
		}
		m := &nats.Msg{Subject: s.Name + "." + subject, Header: h, Data: []byte(payload(s.last))}
		_, err := s.Client.JS.PublishMsg(ctx, m, retryOpts...)
		retryOpts = []jetstream.PublishOpt{jetstream.WithExpectLastSequence(s.last - 1)}
		return err
	})
}

// put returns a call that publishes n messages on subject.
func put(subject string, n int) call {
	return func(ctx context.Context, s *Stream) (err error) {
		for i := 0; i < n && err == nil; i++ {
			err = s.publish(ctx, subject, nil)
		}
		return err
	}
}

func putTTL(subject, ttl string) call {
	return func(ctx context.Context, s *Stream) error {
		return s.publish(ctx, subject, nats.Header{jetstream.MsgTTLHeader: {ttl}})
	}
}

// purge returns a call that purges subject, or the whole stream if subject is empty, except for the last keep
// messages.
func purge(subject string, keep uint64) call {
	return func(ctx context.Context, s *Stream) error {
		opts := []jetstream.StreamPurgeOpt{jetstream.WithPurgeKeep(keep)}
		if subject != "" {
			opts = append(opts, jetstream.WithPurgeSubject(s.Name+"."+subject))
		}
		return s.withStream(ctx, "purge", func(ctx context.Context, stream jetstream.Stream) error {
			return stream.Purge(ctx, opts...)
		})
	}
}

func update(change func(*config)) call {
	return func(ctx context.Context, s *Stream) error {
		return s.withStream(ctx, "edit", func(ctx context.Context, stream jetstream.Stream) error {
			cfg := stream.CachedInfo().Config
			change(&cfg)
			_, err := s.Client.JS.UpdateStream(ctx, cfg)
			return err
		})
	}
}

// refusedDelete returns a call that tries to delete seq, and expects the server to reject the request.
func refusedDelete(seq uint64) call {
	return func(ctx context.Context, s *Stream) error {
		return s.withStream(ctx, "delete ahead", func(ctx context.Context, stream jetstream.Stream) error {
			if err := stream.DeleteMsg(ctx, seq); !errors.Is(err, jetstream.ErrMsgDeleteUnsuccessful) {
				return errors.Join(fmt.Errorf("the deletion of %d was not refused", seq), err)
			}
			return nil
		})
	}
}

// expireTo returns a call that waits until at most left messages remain.
func expireTo(left uint64) call {
	return func(ctx context.Context, s *Stream) error {
		defer await.Sleep(ctx, expiryLag)
		return s.withStream(ctx, "await expiry", func(_ context.Context, stream jetstream.Stream) error {
			if n := stream.CachedInfo().State.Msgs; n > left {
				return fmt.Errorf("%d messages have not expired", n-left)
			}
			return nil
		})
	}
}
