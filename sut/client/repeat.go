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
	minResponseTimeout = 200 * time.Millisecond // before an unanswered request is sent again
	minRetryDelay      = 20 * time.Millisecond  // before a request that failed during a failover is sent again
	defaultTimeout     = 5 * time.Second        // for a context without a deadline, as in package jetstream
	retryPeriod        = 30 * time.Second       // no attempt begins later than this after the start of a call
)

// Repeat makes a read-only request, and retries it during a failover. To publish a message, use [Publish].
//
// A request to a node that has just died gets no answer, and would wait for its whole timeout. Repeat therefore calls
// attempt again after 0.2 s without an answer, and sooner if attempt fails for lack of a connection or a leader. The
// delays grow with the time since the call began.
//
// Earlier attempts keep running, so attempt must be safe for concurrent use. Repeat returns the first result that is
// not a failover error, even if it is another error. It gives up when ctx ends, or after 5 s if ctx has no deadline.
// It begins no new attempt after 30 s.
func Repeat[T any](ctx context.Context, attempt func(context.Context) (T, error)) (T, error) {
	return retry(ctx, responseTimeout, attempt)
}

// responseTimeout returns how long a call that began at start waits for an answer before it retries.
func responseTimeout(start time.Time) time.Duration {
	return max(minResponseTimeout, time.Since(start))
}

// retryDelay returns how long a call that began at start waits after a failover error before it retries.
func retryDelay(start time.Time) time.Duration { return max(minRetryDelay, time.Since(start)/4) }

// withDefaultTimeout returns a cancellable child of ctx, which ends after defaultTimeout if ctx has no deadline.
func withDefaultTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, ok := ctx.Deadline(); ok {
		return context.WithCancel(ctx)
	}
	return context.WithTimeout(ctx, defaultTimeout)
}

// A result is the outcome of one attempt of a request.
type result[T any] struct {
	value T
	err   error
}

// runAttempt calls request and sends its result on the channel to. It discards the result if ctx ends first.
func runAttempt[T any](ctx context.Context, request func(context.Context) (T, error), to chan<- result[T]) {
	value, err := request(ctx)
	select {
	case to <- result[T]{value, err}:
	case <-ctx.Done():
	}
}

// retry implements [Repeat]. wait returns how long to wait for an answer before the next attempt begins.
func retry[T any](ctx context.Context, wait func(start time.Time) time.Duration,
	attempt func(context.Context) (T, error)) (zero T, _ error) {
	start := time.Now()
	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()
	results := make(chan result[T])
	lastErrText := "no answer"
	retryTimer := time.NewTimer(0)
	defer retryTimer.Stop()
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-retryTimer.C:
			if time.Since(start) > retryPeriod { // begin no more attempts, but wait for those that are running
				continue
			}
			retryTimer.Reset(wait(start))
			go runAttempt(ctx, attempt, results)
		case res := <-results:
			switch {
			// Publish uses retry too. This error means that an earlier attempt has arrived, and will be answered.
			case hasCode(res.err, codeDuplicateInFlight):
			case isFailover(res.err):
				lastErrText = res.err.Error()
				retryTimer.Reset(retryDelay(start))
			default:
				return res.value, res.err
			}
		}
	}
	// The last error is quoted, not wrapped. A caller would take it as proof that the request had no effect, but
	// another attempt may have succeeded.
	return zero, fmt.Errorf("%w (%s)", ctx.Err(), lastErrText)
}

// JetStream API error codes.
const (
	codeUnavailable       jetstream.ErrorCode = 10008 // JetStream is temporarily unavailable
	codeDuplicateInFlight jetstream.ErrorCode = 10158 // a message with the same id is being replicated
	codeSubjectInFlight   jetstream.ErrorCode = 10164 // another write to the expected subject is being replicated
)

func hasCode(err error, code jetstream.ErrorCode) bool {
	api, ok := errors.AsType[*jetstream.APIError](err)
	return ok && api.ErrorCode == code
}

// isFailover reports whether err is temporary, and goes away after a reconnect or a leader election.
func isFailover(err error) bool { return reachedNoLeader(err) || errors.Is(err, nats.ErrDisconnected) }

// reachedNoLeader reports whether err proves that the request had no effect, for lack of a connection or a leader.
// [nats.ErrDisconnected] does not prove that: the request may have arrived before the connection broke.
func reachedNoLeader(err error) bool {
	return hasCode(err, codeUnavailable) || slices.ContainsFunc([]error{
		nats.ErrNoResponders, jetstream.ErrNoStreamResponse, nats.ErrConnectionReconnecting, nats.ErrReconnectBufExceeded,
	}, func(known error) bool { return errors.Is(err, known) })
}
