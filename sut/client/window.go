package client

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	// leastWindow leaves the last attempt of a call 30 s to arrive.
	leastWindow = 2 * repeatFor
	batchHeader = "Nats-Batch-Id" // a stream checks the order of a batch before any id
)

var errNoRepeat = errors.New("the stream is not known to recognize a repeat")

// recognizing returns the present settings of a message's stream, or errNoRepeat.
func recognizing(ctx context.Context, p jetstream.Publisher, msg *nats.Msg) (*jetstream.StreamConfig, error) {
	js, ok := p.(jetstream.JetStream)
	if !ok || msg.Header.Get(batchHeader) != "" {
		return nil, errNoRepeat
	}
	name, err := ask(ctx, js.Conn(), "STREAM.NAMES", func(ctx context.Context) (string, error) {
		return js.StreamNameBySubject(ctx, msg.Subject)
	})
	if err != nil {
		return nil, err
	}
	stream, err := ask(ctx, js.Conn(), "STREAM.INFO."+name, func(ctx context.Context) (jetstream.Stream, error) {
		return js.Stream(ctx, name)
	})
	if err != nil {
		return nil, err
	}
	if config := &stream.CachedInfo().Config; config.Duplicates >= leastWindow {
		return config, nil
	}
	return nil, errNoRepeat
}

// ask reads from JetStream's API. During an election the API is silent, so ask has less patience than Repeat.
func ask[T any](ctx context.Context, nc *nats.Conn, api string, read func(context.Context) (T, error)) (T, error) {
	patience := func(began time.Time) time.Duration { return max(afterSilence/4, time.Since(began)/2) }
	return repeat(ctx, patience, func(ctx context.Context) (none T, _ error) {
		// A forbidden request gets no answer. The server quotes its subject in an error of the connection.
		if err := nc.LastError(); errors.Is(err, nats.ErrPermissionViolation) && strings.Contains(err.Error(), api+`"`) {
			return none, errNoRepeat
		}
		return read(ctx)
	})
}
