//go:build long

package backupmodel

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// This file has the checks that the operations share.

// check compares copies of the stream with a history.
func (s *stream) check(h history, p period, copies ...[]message) []violation {
	if s.kind == historyBucket {
		h = h.withRevisions(historyDepth)
	}
	var items []contents
	for _, messages := range copies {
		items = append(items, s.contentsOf(messages))
	}
	return check(h, p, items...)
}

// report fails the test with one example of each problem.
func (r *round) report(s *stream, where string, violations []violation) {
	r.t.Helper()
	byProblem := map[problem][]violation{}
	for _, v := range violations {
		byProblem[v.problem] = append(byProblem[v.problem], v)
	}
	for p, examples := range byProblem {
		r.t.Errorf("%v, %s: %d items are %s; for example, %v", s, where, len(examples), p, examples[0])
	}
}

// settle waits for something that is already due, such as an election. Each call of done has the requestTimeout.
func (r *round) settle(done func(context.Context) bool) {
	servertest.Eventually(func() bool {
		attempt, cancel := context.WithTimeout(r.t.Context(), requestTimeout)
		defer cancel()
		return done(attempt)
	})
}

// wantStream checks that the stream on c agrees with h, and returns its messages. The clients must have stopped.
func (r *round) wantStream(c cluster, s *stream, h history) (messages []message) {
	r.t.Helper()
	var violations []violation
	servertest.Eventually(func() bool {
		messages = readStream(r.t, r.admin(c), s.name)
		violations = s.check(h, present(), messages)
		// A work queue removes a message some time after it has confirmed the ack. Nothing else is worth waiting for.
		return len(violations) == 0 || len(s.check(h.unsure(isAck), present(), messages)) > 0
	})
	r.report(s, "in the stream", violations)
	return messages
}

// wantDeliveries checks that the worker's consumer on c delivers each of the messages that no client has tried to
// acknowledge. It consumes the messages.
func (r *round) wantDeliveries(c cluster, s *stream, messages []message) {
	if s.worker == nil {
		return
	}
	due := map[string]bool{}
	for _, m := range messages {
		if _, acked := s.acks.Load(valueOf(m.payload)); !acked && len(m.payload) > 0 { // a probe is empty
			due[valueOf(m.payload)] = true
		}
	}
	r.settle(func(ctx context.Context) bool {
		worker, err := r.admin(c).Consumer(ctx, s.name, workerConfig.Durable)
		if err != nil {
			return false
		}
		if batch, err := worker.FetchNoWait(len(messages) + 1); err == nil {
			for m := range batch.Messages() {
				delete(due, valueOf(m.Data()))
			}
		}
		return len(due) == 0
	})
	if len(due) > 0 {
		r.t.Errorf("%v: the consumer skips %d messages, such as %s", s, len(due), slices.Min(slices.Collect(maps.Keys(due))))
	}
}

// wantServing checks that the streams on c have their original configuration and no paused consumer, that they accept
// writes, and that the command has left no other stream.
func (r *round) wantServing(c cluster) {
	r.t.Helper()
	for _, s := range r.streams {
		var hindrance error
		retry(r.t, "inspect "+s.name, func(ctx context.Context) (err error) {
			hindrance, err = s.findHindrance(ctx, r.admin(c))
			return err
		})
		if hindrance == nil {
			r.settle(func(ctx context.Context) bool {
				hindrance = s.probe(ctx, r.admin(c))
				return hindrance == nil
			})
		}
		if hindrance != nil {
			r.t.Errorf("%v is not in service: %v", s, hindrance)
		}
	}
	r.wantNoLeftovers(c)
}

// findHindrance returns the setting, if any, that keeps clients from using the stream as before.
func (s *stream) findHindrance(ctx context.Context, js jetstream.JetStream) (hindrance, err error) {
	live, err := js.Stream(ctx, s.name)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return err, nil
	} else if err != nil {
		return nil, err
	}
	got, want := live.CachedInfo().Config, s.config
	got.Metadata, want.Metadata = nil, nil // the servers add their own
	if !reflect.DeepEqual(got, want) {
		return fmt.Errorf("its configuration is %+v, want %+v", got, want), nil
	}
	consumers := live.ListConsumers(ctx)
	for info := range consumers.Info() {
		if info.Paused {
			hindrance = fmt.Errorf("its consumer %s is paused", info.Name)
		}
	}
	return hindrance, consumers.Err()
}

// probeToken is the last token of a probe's subject.
const probeToken = "probe"

// probe publishes a message that changes no item. It returns nil if a stream has acknowledged the message.
func (s *stream) probe(ctx context.Context, js jetstream.JetStream) error {
	subject := strings.TrimRight(s.config.Subjects[0], "*>") + probeToken
	_, err := js.Publish(ctx, subject, nil, jetstream.WithRetryAttempts(0))
	return err
}

// wantClosed checks that the source of a move acknowledges no publish, even after a client has declared the stream.
func (r *round) wantClosed() {
	for _, s := range r.streams {
		newClient(s, 0).do(r.t.Context(), func(c *client, ctx context.Context) {
			if c.probe(ctx, c.js) == nil {
				r.t.Errorf("%v: the source acknowledges a publish after the move", s)
				return
			}
			c.declare(ctx)
			if c.probe(ctx, c.js) == nil {
				r.t.Errorf("%v: the source acknowledges a publish after a client has declared the stream", s)
			}
		})
	}
}

// wantNoLeftovers checks that c has no new streams other than the round's, such as a command's probe stream. A move
// leaves guard streams on plain nats-server on purpose.
func (r *round) wantNoLeftovers(c cluster) {
	r.t.Helper()
	for _, name := range r.newStreams(c) {
		isGuard := c.isPlain() && strings.HasPrefix(name, "UNIBUS_MOVED_")
		if !isGuard && !slices.ContainsFunc(r.streams, func(s *stream) bool { return s.name == name }) {
			r.t.Errorf("the stream %s was left behind", name)
		}
	}
}
