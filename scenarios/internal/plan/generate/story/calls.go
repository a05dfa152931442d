package story

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/scenarios/workload/pace"
	"github.com/unibus/unibus/sut/await"
)

const (
	callWithin = 40 * time.Second // an election or two
	retryEvery = 250 * time.Millisecond
	expiryLag  = time.Second // of followers: each replica has its own timer
)

// A call has its effect once, even if a node crashes meanwhile.
type call func(ctx context.Context, s *Stream) error

// Stream is a client's view of the stream of a story.
type Stream struct {
	Story
	Client *workload.Client

	last uint64 // the sequence of the latest publish
}

func payload(seq uint64) string { return fmt.Sprint("value-", seq) }

// Create creates the stream.
func (s *Stream) Create(ctx context.Context) error {
	cfg := s.config
	cfg.Name, cfg.Subjects, cfg.Replicas = s.Name, []string{s.Name + ".>"}, 3
	return s.record(ctx, "create", func(ctx context.Context) error {
		_, err := s.Client.JS.CreateStream(ctx, cfg)
		return err
	})
}

// Left is the number of calls that are still to be made.
func (s *Stream) Left() int { return len(s.calls) }

// Next makes the next call.
func (s *Stream) Next(ctx context.Context) error {
	next := s.calls[0]
	s.calls = s.calls[1:]
	return next(ctx, s)
}

// record repeats f until it succeeds. Each attempt is an operation of the history.
func (s *Stream) record(ctx context.Context, what string, f func(context.Context) error) error {
	return pace.Until(ctx, callWithin, retryEvery, func(ctx context.Context) (err error) {
		op := history.Op{Kind: history.Request, Target: s.Name, Key: what}
		s.Client.Do(ctx, &op, workload.APITimeout, func(ctx context.Context) error {
			err = f(ctx)
			return err
		})
		return err
	})
}

// retry is record with fresh information about the stream.
func (s *Stream) retry(ctx context.Context, what string, f func(context.Context, jetstream.Stream) error) error {
	return s.record(ctx, what, func(ctx context.Context) error {
		now, err := s.Client.JS.Stream(ctx, s.Name)
		if err != nil {
			return err
		}
		return f(ctx, now)
	})
}

// publish uses no message id: deduplication could hide an entry that is applied twice.
func (s *Stream) publish(ctx context.Context, subject string, h nats.Header) error {
	s.last++
	var again []jetstream.PublishOpt
	return s.retry(ctx, "publish "+payload(s.last), func(ctx context.Context, now jetstream.Stream) error {
		if again != nil && now.CachedInfo().State.LastSeq == s.last {
			return nil // only the ack was lost
		}
		m := &nats.Msg{Subject: s.Name + "." + subject, Header: h, Data: []byte(payload(s.last))}
		_, err := s.Client.JS.PublishMsg(ctx, m, again...)
		again = []jetstream.PublishOpt{jetstream.WithExpectLastSequence(s.last - 1)}
		return err
	})
}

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

// purge takes all subjects for "".
func purge(subject string, keep uint64) call {
	return func(ctx context.Context, s *Stream) error {
		opts := []jetstream.StreamPurgeOpt{jetstream.WithPurgeKeep(keep)}
		if subject != "" {
			opts = append(opts, jetstream.WithPurgeSubject(s.Name+"."+subject))
		}
		return s.retry(ctx, "purge", func(ctx context.Context, now jetstream.Stream) error {
			return now.Purge(ctx, opts...)
		})
	}
}

func edit(change func(*config)) call {
	return func(ctx context.Context, s *Stream) error {
		return s.retry(ctx, "edit", func(ctx context.Context, now jetstream.Stream) error {
			cfg := now.CachedInfo().Config
			change(&cfg)
			_, err := s.Client.JS.UpdateStream(ctx, cfg)
			return err
		})
	}
}

func refusedDelete(seq uint64) call {
	return func(ctx context.Context, s *Stream) error {
		return s.retry(ctx, "delete ahead", func(ctx context.Context, now jetstream.Stream) error {
			if err := now.DeleteMsg(ctx, seq); !errors.Is(err, jetstream.ErrMsgDeleteUnsuccessful) {
				return errors.Join(fmt.Errorf("the deletion of %d was not refused", seq), err)
			}
			return nil
		})
	}
}

// expireTo waits until only so many messages are left.
func expireTo(left uint64) call {
	return func(ctx context.Context, s *Stream) error {
		defer await.Sleep(ctx, expiryLag)
		return s.retry(ctx, "await expiry", func(_ context.Context, now jetstream.Stream) error {
			if n := now.CachedInfo().State.Msgs; n > left {
				return fmt.Errorf("%d messages have not expired", n-left)
			}
			return nil
		})
	}
}
