package users

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// Only the leader can say that the index is complete. The consumer's count of pending messages is 0 on
// an empty replica, and too high on one that has just caught up.
func TestWhenTheIndexIsComplete(t *testing.T) {
	const noLeader, noMore = `{"error":{"code":503,"err_code":10008}}`, `{"error":{"code":404,"err_code":10037}}`
	for name, c := range map[string]struct {
		pending   int
		heartbeat nats.Header
		leader    string
		want      bool
	}{
		"nothing pending, and no leader": {0, nil, noLeader, false},
		"nothing pending":                {0, nil, noMore, true},
		"pending":                        {1, nil, noMore, false},
		"pending, but idle":              {1, nats.Header{"Status": {"100"}}, noMore, true},
		"pending, and stalled":           {1, nats.Header{"Status": {"100"}, consumerStalled: {"flow"}}, noMore, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nc := plainConnection(t)
			for subject, handle := range map[string]nats.MsgHandler{
				"STREAM.INFO":    func(m *nats.Msg) { _ = m.Respond([]byte(`{"state":{"last_seq":7}}`)) },
				"STREAM.MSG.GET": func(m *nats.Msg) { _ = m.Respond([]byte(c.leader)) },
				"CONSUMER.CREATE": func(m *nats.Msg) {
					_ = m.Respond(fmt.Appendf(nil, `{"num_pending":%d}`, c.pending))
					var req server.CreateConsumerRequest
					if err := json.Unmarshal(m.Data, &req); err == nil && c.heartbeat != nil {
						_ = nc.PublishMsg(&nats.Msg{Subject: req.Config.DeliverSubject, Header: c.heartbeat})
					}
				},
			} {
				if _, err := nc.Subscribe("$JS.API."+subject+".*", handle); err != nil {
					t.Fatal(err)
				}
			}
			cache := New(Config{Dir: t.TempDir(), MaxStaleness: time.Second}, slog.New(slog.DiscardHandler))
			err := newBucketWatcher(access.Users, streams.Client{NC: nc}, cache).follow(t.Context()) // until it finds silence
			if got := cache.isSynced(access.Users); got != c.want {
				t.Errorf("complete is %v, want %v (%v)", got, c.want, err)
			}
		})
	}
}

// plainConnection connects to a new server without JetStream.
func plainConnection(t *testing.T) *nats.Conn {
	t.Helper()
	srv, err := server.NewServer(&server.Options{DontListen: true, NoSigs: true, NoLog: true})
	if err != nil {
		t.Fatal(err)
	}
	srv.Start()
	t.Cleanup(srv.Shutdown)
	nc, err := servertest.Dial("", nats.InProcessServer(srv))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	return nc
}
