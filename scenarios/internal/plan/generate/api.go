package generate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
)

// This file sends JetStream API requests for an actor (a test client that records its requests in the history), and
// classifies the replies as success, lasting rejection or transient failure.

// errNoAnswer stands for a timeout, a lost connection and "no responders".
var errNoAnswer = errors.New("no answer")

// apiMsg returns a request to the JetStream API in the actor's domain. subject has no prefix, as in
// "STREAM.INFO.S1".
func (a *actor) apiMsg(subject string, body []byte) *nats.Msg {
	prefix := jetstream.DefaultAPIPrefix
	if domain := a.env.Scope().Domain; domain != "" {
		prefix = "$JS." + domain + ".API."
	}
	return &nats.Msg{Subject: prefix + subject, Data: body}
}

// call makes one request to the JetStream API.
func call[Answer any](ctx context.Context, a *actor, subject string, body []byte) (Answer, error) {
	return decode[Answer](a.request(ctx, a.apiMsg(subject, body)))
}

// api is like [call], for callers that need only the error.
func (a *actor) api(ctx context.Context, subject string, body []byte) error {
	_, err := call[struct{}](ctx, a, subject, body)
	return err
}

// encode returns r as JSON. If r cannot be encoded, it returns the error text, which makes the request invalid.
func encode[Request any](r Request) []byte {
	body, err := json.Marshal(r)
	if err != nil {
		return []byte(err.Error())
	}
	return body
}

// decode parses a JSON reply. It returns errNoAnswer if m is nil, and a *jetstream.APIError if the server rejected
// the request.
func decode[Answer any](m *nats.Msg) (answer Answer, err error) {
	if m == nil {
		return answer, errNoAnswer
	}
	var refusal struct{ Error *jetstream.APIError }
	if err := json.Unmarshal(m.Data, &refusal); err != nil {
		return answer, fmt.Errorf("read answer: %w", err)
	}
	if refusal.Error != nil {
		return answer, refusal.Error
	}
	err = json.Unmarshal(m.Data, &answer)
	return answer, err
}

// errorCode returns the JetStream error code in err, or 0 if there is none.
func errorCode(err error) jetstream.ErrorCode {
	var refusal *jetstream.APIError
	if errors.As(err, &refusal) {
		return refusal.ErrorCode
	}
	return 0
}

// isTransient reports whether err is a missing reply or a temporary rejection, so that a retry may succeed.
func isTransient(err error) bool {
	const (
		unavailable     = 10008
		notLeader       = 10009
		noPeers         = 10005
		streamOffline   = 10118
		consumerOffline = 10119
	)
	var refusal *jetstream.APIError
	if !errors.As(err, &refusal) {
		return errors.Is(err, errNoAnswer)
	}
	switch refusal.ErrorCode {
	case unavailable, notLeader, noPeers, streamOffline, consumerOffline:
		return true
	}
	return refusal.Code == http.StatusTooManyRequests
}

// retry calls attempt with exponential backoff while its error is transient, for about 30 seconds. After any call
// has given up, later calls make only three attempts, so that an unavailable cluster does not cost the full timeout
// for every request.
func (a *actor) retry(ctx context.Context, attempt func() error) error {
	const timeout, minAttempts, longestPause = 30 * time.Second, 3, 2 * time.Second
	began := time.Now()
	pause := 50 * time.Millisecond
	for n := 1; ; n++ {
		err := attempt()
		if !isTransient(err) {
			return err
		}
		giveUp := n >= minAttempts && (a.retriesExhausted.Load() || time.Since(began) > timeout)
		if giveUp || !await.Sleep(ctx, pause) {
			a.retriesExhausted.Store(true)
			return err
		}
		pause = min(2*pause, longestPause)
	}
}
