package client_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/client"
)

type reply struct {
	after time.Duration
	err   error
}

// scriptedStream gives its replies in turn, and then the last one again.
type scriptedStream struct {
	jetstream.JetStream

	configs []jetstream.StreamConfig // after each attempt, likewise
	created time.Time
	replies []reply
	mu      sync.Mutex
	ids     []string
}

func (s *scriptedStream) PublishMsg(ctx context.Context, m *nats.Msg, _ ...jetstream.PublishOpt) (*jetstream.PubAck,
	error) {
	s.mu.Lock()
	r := s.replies[min(len(s.ids), len(s.replies)-1)]
	s.ids = append(s.ids, m.Header.Get(jetstream.MsgIDHeader))
	s.mu.Unlock()
	if !await.Sleep(ctx, r.after) {
		return nil, ctx.Err()
	}
	return &jetstream.PubAck{}, r.err
}

func (*scriptedStream) Conn() *nats.Conn { return nil }

func (*scriptedStream) StreamNameBySubject(context.Context, string) (string, error) { return "S", nil }

func (s *scriptedStream) Stream(context.Context, string) (jetstream.Stream, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return described{config: s.configs[min(len(s.ids), len(s.configs))-1], created: s.created}, nil
}

type described struct {
	jetstream.Stream

	config  jetstream.StreamConfig
	created time.Time
}

func (d described) CachedInfo() *jetstream.StreamInfo {
	return &jetstream.StreamInfo{Config: d.config, Created: d.created, TimeStamp: time.Now()}
}

const ms = time.Millisecond

var (
	ack, slowAck, lost = reply{}, reply{after: time.Second}, reply{after: time.Hour}
	noLeader, cutOff   = reply{err: jetstream.ErrNoStreamResponse}, reply{err: nats.ErrDisconnected}

	inProcess = reply{err: &jetstream.APIError{ErrorCode: 10158}}
	full      = reply{err: &jetstream.APIError{ErrorCode: 10002}}
	conflict  = reply{err: &jetstream.APIError{ErrorCode: jetstream.JSErrCodeStreamWrongLastSequence}}

	usual = jetstream.StreamConfig{Replicas: 3, Duplicates: 2 * time.Minute}
)

type publishCases map[string]struct {
	replies []reply
	took    time.Duration // of virtual time
	most    int           // attempts
	err     error
}

func (cases publishCases) run(t *testing.T, configs ...jetstream.StreamConfig) {
	t.Helper()
	for name, c := range cases {
		synctest.Test(t, func(t *testing.T) {
			stream, began, msg := &scriptedStream{replies: c.replies, configs: configs}, time.Now(), nats.NewMsg("a")
			_, err := client.Publish(t.Context(), stream, msg)
			synctest.Wait()
			if isRefusal(err) != isRefusal(c.err) || !errors.Is(err, c.err) || time.Since(began) != c.took {
				t.Errorf("%s: %v after %v, want %v after %v", name, err, time.Since(began), c.err, c.took)
			}
			if len(stream.ids) > c.most || stream.ids[0] == "" || len(slices.Compact(slices.Clone(stream.ids))) > 1 {
				t.Errorf("%s: the attempts had the ids %q, want one id at most %d times", name, stream.ids, c.most)
			}
			if len(msg.Header) > 0 {
				t.Errorf("%s: the message has got the header %v, and would be dropped if it is used again", name, msg.Header)
			}
		})
	}
}

func isRefusal(err error) bool {
	return errors.As(err, new(*jetstream.APIError)) || errors.Is(err, noLeader.err)
}

func TestPublishOutlivesAFailover(t *testing.T) {
	publishCases{
		"a healthy stream":       {[]reply{ack}, 0, 1, nil},
		"the leader dies":        {[]reply{lost, ack}, 200 * ms, 2, nil},
		"an election":            {[]reply{noLeader, noLeader, ack}, 40 * ms, 3, nil},
		"the client's node dies": {[]reply{cutOff, ack}, 20 * ms, 2, nil},
		"a slow stream":          {[]reply{slowAck, inProcess}, time.Second, 4, nil},
		"a refusal":              {[]reply{conflict}, 0, 1, conflict.err},
		"silence":                {[]reply{lost}, 5 * time.Second, 6, context.DeadlineExceeded},
		"an unknown outcome":     {[]reply{lost, noLeader}, 5 * time.Second, 20, context.DeadlineExceeded},
	}.run(t, usual)
}

func TestARepeatNeverChangesTheResult(t *testing.T) {
	unknown, lateConflict := context.DeadlineExceeded, reply{300 * ms, conflict.err}
	for _, window := range []time.Duration{0, 10 * time.Second} {
		publishCases{
			"no window, slow":      {[]reply{slowAck}, time.Second, 1, nil},
			"no window, silent":    {[]reply{lost, ack}, 5 * time.Second, 1, unknown},
			"no window, cut off":   {[]reply{cutOff, ack}, 20 * ms, 1, unknown},
			"no window, no leader": {[]reply{{time.Second, noLeader.err}, ack}, 1250 * ms, 2, nil},
		}.run(t, jetstream.StreamConfig{Replicas: 3, Duplicates: window})
	}
	publishCases{"the window goes": {[]reply{lost}, 5 * time.Second, 2, unknown}}.run(t, usual, jetstream.StreamConfig{})
	publishCases{
		"the first fills the account": {[]reply{slowAck, full}, time.Second, 2, nil},
		"and its ack is lost":         {[]reply{cutOff, full}, 20 * ms, 2, unknown},
		"only the repeat is stored":   {[]reply{lateConflict, slowAck}, 1200 * ms, 2, nil},
		"both are refused":            {[]reply{lateConflict}, 500 * ms, 2, conflict.err},
		"a conflict after a failover": {[]reply{lost, conflict}, 250 * ms, 2, unknown},
	}.run(t, usual)
	publishCases{
		"one replica, slow":      {[]reply{slowAck}, time.Second, 1, nil},
		"one replica, silent":    {[]reply{lost, ack}, 5 * time.Second, 1, unknown},
		"one replica, cut off":   {[]reply{cutOff, ack}, 20 * ms, 1, unknown},
		"one replica, no leader": {[]reply{noLeader, ack}, 20 * ms, 2, nil},
	}.run(t, jetstream.StreamConfig{Replicas: 1, Duplicates: usual.Duplicates})

	synctest.Test(t, func(t *testing.T) {
		successor := &scriptedStream{replies: []reply{lost, ack}, configs: []jetstream.StreamConfig{usual},
			created: time.Now().Add(100 * ms)}
		if _, err := client.Publish(t.Context(), successor, &nats.Msg{}); !errors.Is(err, unknown) {
			t.Errorf("a stream that was created during the call got %d attempts: %v", len(successor.ids), err)
		}
	})

	synctest.Test(t, func(t *testing.T) {
		stream := &scriptedStream{replies: []reply{slowAck}, configs: []jetstream.StreamConfig{usual}}
		_, inBatch := client.Publish(t.Context(), stream, &nats.Msg{Header: nats.Header{"Nats-Batch-Id": {"b"}}})
		_, blind := client.Publish(t.Context(), struct{ jetstream.Publisher }{stream}, &nats.Msg{})
		if err := errors.Join(inBatch, blind); err != nil || len(stream.ids) != 2 {
			t.Errorf("a batch and a mere publisher made %d attempts, want 2: %v", len(stream.ids), err)
		}
	})
}

func TestPublishKeepsTheCallersID(t *testing.T) {
	stream := &scriptedStream{replies: []reply{{}}}
	_, err := client.Publish(t.Context(), stream, &nats.Msg{Header: nats.Header{jetstream.MsgIDHeader: {"order-7"}}})
	if err != nil || stream.ids[0] != "order-7" {
		t.Errorf("published %q: %v", stream.ids, err)
	}
}
