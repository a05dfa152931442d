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

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/client"
)

type reply struct {
	after time.Duration
	err   error
}

// scriptedStream gives its replies in turn, and then the last one again.
type scriptedStream struct {
	jetstream.Publisher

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

func TestPublishOutlivesAFailover(t *testing.T) {
	const ms = time.Millisecond
	var (
		ack, lost, noLeader = reply{}, reply{after: time.Hour}, reply{err: jetstream.ErrNoStreamResponse}
		inProcess           = reply{err: &jetstream.APIError{ErrorCode: 10158}}
		conflict            = reply{err: &jetstream.APIError{ErrorCode: jetstream.JSErrCodeStreamWrongLastSequence}}
	)
	for name, c := range map[string]struct {
		replies []reply
		took    time.Duration // of virtual time
		most    int           // attempts
		err     error
	}{
		"a healthy stream":       {[]reply{ack}, 0, 1, nil},
		"the leader dies":        {[]reply{lost, ack}, 200 * ms, 2, nil},
		"an election":            {[]reply{noLeader, noLeader, ack}, 40 * ms, 3, nil},
		"the client's node dies": {[]reply{{err: nats.ErrDisconnected}, ack}, 20 * ms, 2, nil},
		"a slow stream":          {[]reply{{after: time.Second}, inProcess}, time.Second, 4, nil},
		"a refusal":              {[]reply{conflict}, 0, 1, conflict.err},
		"silence":                {[]reply{lost}, 5 * time.Second, 6, context.DeadlineExceeded},
		"an unknown outcome":     {[]reply{lost, noLeader}, 5 * time.Second, 20, context.DeadlineExceeded},
	} {
		synctest.Test(t, func(t *testing.T) {
			stream, began, msg := &scriptedStream{replies: c.replies}, time.Now(), nats.NewMsg("orders.new")
			_, err := client.Publish(t.Context(), stream, msg)
			synctest.Wait()
			if !errors.Is(err, c.err) || errors.Is(err, noLeader.err) || time.Since(began) != c.took {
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

func TestPublishKeepsTheCallersID(t *testing.T) {
	stream := &scriptedStream{replies: []reply{{}}}
	_, err := client.Publish(t.Context(), stream, &nats.Msg{Header: nats.Header{jetstream.MsgIDHeader: {"order-7"}}})
	if err != nil || stream.ids[0] != "order-7" {
		t.Errorf("published %q: %v", stream.ids, err)
	}
}
