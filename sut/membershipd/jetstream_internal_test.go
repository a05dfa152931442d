package membershipd

import (
	"context"
	"crypto/rand"
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// answerWait is how long a request waits before it is sent again. Each timeout doubles it.
const answerWait = 5 * time.Second

// PatientJetStream repeats requests that no leader answered. On a loaded machine there are two
// reasons for that. An election can happen at any time. And a new leader answers the API over one
// route, and announces over another one where to reach it: the answer can be faster.
type PatientJetStream struct{ jetstream.JetStream }

// NewPatientJetStream is exported for package membershipd_test.
func NewPatientJetStream(t testing.TB, nc *nats.Conn) PatientJetStream {
	t.Helper()
	return PatientJetStream{servertest.JetStream(t, nc)}
}

// CreateStream succeeds if the same stream exists.
func (js PatientJetStream) CreateStream(ctx context.Context, c jetstream.StreamConfig) (jetstream.Stream, error) {
	return insist(ctx, func(ctx context.Context) (jetstream.Stream, error) { return js.JetStream.CreateStream(ctx, c) })
}

// Stream looks a stream up.
func (js PatientJetStream) Stream(ctx context.Context, name string) (jetstream.Stream, error) {
	return insist(ctx, func(ctx context.Context) (jetstream.Stream, error) { return js.JetStream.Stream(ctx, name) })
}

// CreateConsumer succeeds if the same consumer exists.
func (js PatientJetStream) CreateConsumer(ctx context.Context, stream string,
	c jetstream.ConsumerConfig) (jetstream.Consumer, error) {
	return insist(ctx, func(ctx context.Context) (jetstream.Consumer, error) {
		return js.JetStream.CreateConsumer(ctx, stream, c)
	})
}

// Publish stores the message once.
func (js PatientJetStream) Publish(ctx context.Context, subject string, payload []byte) (*jetstream.PubAck, error) {
	id := jetstream.WithMsgID(rand.Text())
	return insist(ctx, func(ctx context.Context) (*jetstream.PubAck, error) {
		return js.JetStream.Publish(ctx, subject, payload, id)
	})
}

// NextMessage waits for the next message of a consumer that has one.
func NextMessage(t testing.TB, c jetstream.Consumer) (m jetstream.Msg) {
	t.Helper()
	untilTrue(t, "the consumer answers", func() bool {
		var err error
		if m, err = c.Next(); err != nil && !unanswered(err) {
			t.Fatal(err)
		}
		return err == nil
	})
	return m
}

// insist asks until there is an answer.
func insist[T any](ctx context.Context, ask func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, servertest.WaitTimeout)
	defer cancel()
	for limit := answerWait; ; {
		attempt, cancel := context.WithTimeout(ctx, limit)
		v, err := ask(attempt)
		if attempt.Err() != nil {
			limit *= 2
		}
		cancel()
		if !unanswered(err) || !await.Sleep(ctx, settlePoll) {
			return v, err
		}
	}
}

var (
	// errNoMetaLeader is a node's answer in place of a meta leader.
	errNoMetaLeader = &jetstream.APIError{ErrorCode: 10008}
	// errNoPeers is the answer to a creation for a second after each new route; see monitor.PeerStats.
	errNoPeers = &jetstream.APIError{ErrorCode: 10005}
	// errInProcess is the answer to a repeated publish while the first one still waits for its quorum.
	errInProcess = &jetstream.APIError{ErrorCode: 10158}
)

func unanswered(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, nats.ErrTimeout) ||
		errors.Is(err, nats.ErrNoResponders) || errors.Is(err, jetstream.ErrNoStreamResponse) ||
		errors.Is(err, errNoMetaLeader) || errors.Is(err, errNoPeers) || errors.Is(err, errInProcess)
}

func TestAPatientPublishOutlastsASlowQuorum(t *testing.T) {
	t.Parallel()
	nc := servertest.Connect(t, servertest.Start(t, &server.Options{DontListen: true}))
	answer := `{"error":{"code":409,"err_code":10158}}`
	if _, err := nc.Subscribe("S", func(m *nats.Msg) {
		_ = m.Respond([]byte(answer))
		answer = `{"stream":"S","seq":1,"duplicate":true}`
	}); err != nil {
		t.Fatal(err)
	}
	if _, err := NewPatientJetStream(t, nc).Publish(t.Context(), "S", nil); err != nil {
		t.Error(err)
	}
}
