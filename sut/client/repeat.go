package client

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	afterSilence = 200 * time.Millisecond // until the second attempt; later pauses grow
	afterRefusal = 20 * time.Millisecond
	usualLimit   = 5 * time.Second // of a context without a deadline, as in package jetstream
	// repeatFor is well within the default duplicate window of a stream, which is two minutes.
	repeatFor = 30 * time.Second
)

// Repeat makes a request that does no harm if it arrives twice, such as a read. A request to a node that
// has just died gets no answer, and would wait for its timeout. So Repeat calls attempt again after 0.2 s
// without an answer, and sooner if there is no connection or no leader.
//
// Earlier attempts go on meanwhile, so attempt must be safe for concurrent use. The first answer counts,
// also if it is an error. Repeat gives up when ctx ends, or after 5 s if ctx has no deadline. It begins no
// attempt after 30 s.
func Repeat[T any](ctx context.Context, attempt func(context.Context) (T, error)) (none T, _ error) {
	began := time.Now()
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = began.Add(usualLimit)
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	type answer struct {
		value T
		err   error
	}
	answers, next, last := make(chan answer), time.NewTimer(0), "no answer"
	defer next.Stop()
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-next.C:
			if time.Since(began) > repeatFor {
				continue
			}
			next.Reset(max(afterSilence, time.Since(began)))
			go func() {
				value, err := attempt(ctx)
				select {
				case answers <- answer{value, err}:
				case <-ctx.Done():
				}
			}()
		case a := <-answers:
			switch {
			case hasCode(a.err, codeInProcess): // an earlier attempt has arrived, and will be answered
			case isFailover(a.err):
				last = a.err.Error()
				next.Reset(max(afterRefusal, time.Since(began)/4))
			default:
				return a.value, a.err
			}
		}
	}
	// The refusal is not wrapped: another attempt may have taken effect.
	return none, fmt.Errorf("%w (%s)", ctx.Err(), last)
}

// Error codes of JetStream.
const (
	codeUnavailable jetstream.ErrorCode = 10008
	codeInProcess   jetstream.ErrorCode = 10158 // a message with the same id is being replicated
)

func hasCode(err error, code jetstream.ErrorCode) bool {
	api, ok := errors.AsType[*jetstream.APIError](err)
	return ok && api.ErrorCode == code
}

// isFailover reports whether an error ends with a reconnect or an election.
func isFailover(err error) bool {
	return hasCode(err, codeUnavailable) || slices.ContainsFunc([]error{
		nats.ErrNoResponders, jetstream.ErrNoStreamResponse,
		nats.ErrDisconnected, nats.ErrConnectionReconnecting, nats.ErrReconnectBufExceeded,
	}, func(known error) bool { return errors.Is(err, known) })
}

// Publish stores a message in its stream, with [Repeat]. All attempts have the same Nats-Msg-Id, so the
// stream stores one of them, provided that its duplicate window is longer than the call. A message without
// an id gets a random one. The ack may say Duplicate. After an error the message may still be stored.
func Publish(ctx context.Context, js jetstream.Publisher, msg *nats.Msg, opts ...jetstream.PublishOpt) (
	*jetstream.PubAck, error) {
	// An attempt can outlive the call, and nats.go writes the options into the header.
	own := nats.Msg{Subject: msg.Subject, Data: slices.Clone(msg.Data), Header: nats.Header{}}
	maps.Copy(own.Header, msg.Header)
	if own.Header.Get(jetstream.MsgIDHeader) == "" {
		own.Header.Set(jetstream.MsgIDHeader, rand.Text())
	}
	opts = append(slices.Clone(opts), jetstream.WithRetryAttempts(0))
	return Repeat(ctx, func(ctx context.Context) (*jetstream.PubAck, error) {
		return js.PublishMsg(ctx, &nats.Msg{Subject: own.Subject, Data: own.Data, Header: maps.Clone(own.Header)}, opts...)
	})
}
