package users

import (
	"log/slog"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

// A consumer on an empty replica has nothing pending. Only the leader can say that the index is complete.
func TestEmptyConsumerConfirmsNothing(t *testing.T) {
	const noLeader, noMore = `{"error":{"code":503,"err_code":10008}}`, `{"error":{"code":404,"err_code":10037}}`
	for answer, want := range map[string]bool{noLeader: false, noMore: true} {
		nc := plainConnection(t)
		for subject, body := range map[string]string{
			"STREAM.INFO": `{"state":{"last_seq":7}}`, "CONSUMER.CREATE": `{"num_pending":0}`, "STREAM.MSG.GET": answer,
		} {
			if _, err := nc.Subscribe("$JS.API."+subject+".*", func(m *nats.Msg) { _ = m.Respond([]byte(body)) }); err != nil {
				t.Fatal(err)
			}
		}
		cache := New(Config{Dir: t.TempDir(), MaxStaleness: time.Second}, slog.New(slog.DiscardHandler))
		err := newBucketWatcher(access.Users, streams.Client{NC: nc}, cache).follow(t.Context()) // until it finds silence
		if got := cache.isSynced(access.Users); got != want {
			t.Errorf("the bucket answers %s: complete is %v, want %v (%v)", answer, got, want, err)
		}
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
	nc, err := nats.Connect("", nats.InProcessServer(srv))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	return nc
}
