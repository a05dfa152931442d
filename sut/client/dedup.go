package client

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// [Publish] may resend a message whose first attempt got no answer, but only if the stream would discard the second
// copy. This file checks that: the stream must remember message IDs for longer than Publish keeps retrying, which is
// retryPeriod (30 s).
//
// The stream must also be replicated. A stream with one replica rebuilds its message IDs from the stored messages when
// it restarts, and so forgets the ID of a message that a consumer or a limit has removed. Such a stream has no failover
// that a retry could shorten.

const (
	// minDuplicateWindow is the shortest duplicate window with which [Publish] retries a message that may already be
	// stored. An attempt that begins at the end of retryPeriod then has another 30 s to arrive within the window.
	minDuplicateWindow = 2 * retryPeriod
	// batchHeader marks a message of an atomic batch. A stream checks the order of a batch before it checks message
	// IDs, so it does not recognize a retry of such a message as a duplicate.
	batchHeader = "Nats-Batch-Id"
)

// errRetryUnsafe means that a retry could store the message twice. It is not returned to callers of [Publish].
var errRetryUnsafe = errors.New("the stream is not known to recognize a repeat")

// checkDeduplication returns errRetryUnsafe unless the stream that stores msg would discard a retry as a duplicate, and
// p can read that stream's info. startedAt is the time of the first attempt.
func checkDeduplication(ctx context.Context, p jetstream.Publisher, msg *nats.Msg, startedAt time.Time) error {
	js, ok := p.(jetstream.JetStream)
	if !ok || msg.Header.Get(batchHeader) != "" {
		return errRetryUnsafe
	}
	name, err := queryAPI(ctx, js.Conn(), "STREAM.NAMES", func(ctx context.Context) (string, error) {
		return js.StreamNameBySubject(ctx, msg.Subject)
	})
	if err != nil {
		return err
	}
	stream, err := queryAPI(ctx, js.Conn(), "STREAM.INFO."+name, func(ctx context.Context) (jetstream.Stream, error) {
		return js.Stream(ctx, name)
	})
	if err != nil {
		return err
	}
	info := stream.CachedInfo()
	// A stream that is younger than the call has taken over the subject, and does not know what its predecessor stored.
	predatesCall := info.TimeStamp.Sub(info.Created) >= time.Since(startedAt)
	if info.Config.Replicas > 1 && info.Config.Duplicates >= minDuplicateWindow && predatesCall {
		return nil
	}
	return errRetryUnsafe
}

// queryAPI calls read, which makes a JetStream API request whose subject ends with api, and retries it during a
// failover. The API does not answer during a leader election, so queryAPI retries sooner than [Repeat]. It returns
// errRetryUnsafe if the user lacks the permission for the request.
func queryAPI[T any](ctx context.Context, nc *nats.Conn, api string, read func(context.Context) (T, error)) (T, error) {
	wait := func(start time.Time) time.Duration { return max(minResponseTimeout/4, time.Since(start)/2) }
	return retry(ctx, wait, func(ctx context.Context) (zero T, _ error) {
		// A forbidden request gets no answer. The server only reports a permission violation on the connection, which
		// quotes the request's subject.
		if err := nc.LastError(); errors.Is(err, nats.ErrPermissionViolation) && strings.Contains(err.Error(), api+`"`) {
			return zero, errRetryUnsafe
		}
		return read(ctx)
	})
}
