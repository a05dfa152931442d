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

	"github.com/unibus/unibus/sut/await"
)

// errNoAnswer stands for a timeout, a lost connection and "no responders".
var errNoAnswer = errors.New("no answer")

// apiMsg is a request to the JetStream API of the actor's domain, given "STREAM.INFO.S1".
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

// api is [call] for those who need no more than the error.
func (a *actor) api(ctx context.Context, subject string, body []byte) error {
	_, err := call[struct{}](ctx, a, subject, body)
	return err
}

// encode returns a request in JSON. One that has no such form becomes an invalid request.
func encode[Request any](r Request) []byte {
	body, err := json.Marshal(r)
	if err != nil {
		return []byte(err.Error())
	}
	return body
}

// decode reads an answer in JSON. A refusal is a *jetstream.APIError.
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

// code is that of a refusal, or 0.
func code(err error) jetstream.ErrorCode {
	var refusal *jetstream.APIError
	if errors.As(err, &refusal) {
		return refusal.ErrorCode
	}
	return 0
}

// transient reports whether the cluster may soon answer differently.
func transient(err error) bool {
	const (
		unavailable, notLeader, noPeers = 10008, 10009, 10005
		streamOffline, consumerOffline  = 10118, 10119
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

// insist repeats an attempt while its error is transient, for a bounded time. Once that has been in
// vain, later calls make only a few attempts: the cluster has had its time.
func (a *actor) insist(ctx context.Context, attempt func() error) error {
	const patience, attempts, longestPause = 30 * time.Second, 3, 2 * time.Second
	began, pause := time.Now(), 50*time.Millisecond
	for n := 1; ; n++ {
		err := attempt()
		if !transient(err) {
			return err
		}
		if n >= attempts && (a.gaveUp.Load() || time.Since(began) > patience) || !await.Sleep(ctx, pause) {
			a.gaveUp.Store(true)
			return err
		}
		pause = min(2*pause, longestPause)
	}
}
