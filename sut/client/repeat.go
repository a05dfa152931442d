package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	afterSilence = 200 * time.Millisecond // until the second attempt; later pauses grow
	afterRefusal = 20 * time.Millisecond
	usualLimit   = 5 * time.Second // of a context without a deadline, as in package jetstream
	repeatFor    = 30 * time.Second
)

// Repeat makes a request that changes nothing, such as a read; for a write see [Publish]. A request to a node that
// has just died gets no answer, and would wait for its timeout. So Repeat calls attempt again after 0.2 s
// without an answer, and sooner if there is no connection or no leader.
//
// Earlier attempts go on meanwhile, so attempt must be safe for concurrent use. The first answer counts,
// also if it is an error. Repeat gives up when ctx ends, or after 5 s if ctx has no deadline. It begins no
// attempt after 30 s.
func Repeat[T any](ctx context.Context, attempt func(context.Context) (T, error)) (T, error) {
	return repeat(ctx, slowly, attempt)
}

// slowly and quickly return the pause before the next attempt of a call.
func slowly(began time.Time) time.Duration  { return max(afterSilence, time.Since(began)) }
func quickly(began time.Time) time.Duration { return max(afterRefusal, time.Since(began)/4) }

// limited gives a deadline to a context that has none.
func limited(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, usualLimit)
}

type answer[T any] struct {
	value T
	err   error
}

// deliver makes a request, and passes its answer on unless ctx ends.
func deliver[T any](ctx context.Context, request func(context.Context) (T, error), to chan<- answer[T]) {
	value, err := request(ctx)
	select {
	case to <- answer[T]{value, err}:
	case <-ctx.Done():
	}
}

// repeat is Repeat with a choice of how long to wait for an answer.
func repeat[T any](ctx context.Context, patience func(began time.Time) time.Duration,
	attempt func(context.Context) (T, error)) (none T, _ error) {
	began := time.Now()
	ctx, cancel := limited(ctx)
	defer cancel()
	answers, next, last := make(chan answer[T]), time.NewTimer(0), "no answer"
	defer next.Stop()
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-next.C:
			if time.Since(began) > repeatFor {
				continue
			}
			next.Reset(patience(began))
			go deliver(ctx, attempt, answers)
		case a := <-answers:
			switch {
			case hasCode(a.err, codeInProcess): // an earlier attempt has arrived, and will be answered
			case isFailover(a.err):
				last = a.err.Error()
				next.Reset(quickly(began))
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
	codeContended   jetstream.ErrorCode = 10164 // another write to the expected subject is being replicated
)

func hasCode(err error, code jetstream.ErrorCode) bool {
	api, ok := errors.AsType[*jetstream.APIError](err)
	return ok && api.ErrorCode == code
}

// isFailover reports whether an error ends with a reconnect or an election.
func isFailover(err error) bool { return reachedNoLeader(err) || errors.Is(err, nats.ErrDisconnected) }

// reachedNoLeader reports whether a request certainly had no effect, for lack of a connection or a leader.
func reachedNoLeader(err error) bool {
	return hasCode(err, codeUnavailable) || slices.ContainsFunc([]error{
		nats.ErrNoResponders, jetstream.ErrNoStreamResponse, nats.ErrConnectionReconnecting, nats.ErrReconnectBufExceeded,
	}, func(known error) bool { return errors.Is(err, known) })
}
