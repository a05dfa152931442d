package seam

import (
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// The stream takes every subject, so the server refuses any push consumer. Others would expire at once.
func TestNoSettingRefusesAStandIn(t *testing.T) {
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	options := &server.Options{DontListen: true, StoreDir: t.TempDir()}
	must(options.ProcessConfigString(`jetstream { limits { max_ack_pending: 1, max_request_batch: 1 } }
		accounts { A: { users: [{user: A}], jetstream { max_consumers: 1, max_ack_pending: 1 } } }`))
	srv := servertest.Start(t, options)
	nc := servertest.Connect(t, srv, nats.UserInfo("A", ""))
	js, err := nc.JetStream(nats.MaxWait(servertest.WaitTimeout))
	must(err)
	config := &nats.StreamConfig{Name: "S", Subjects: []string{">"}, NoAck: true, Retention: nats.InterestPolicy,
		MaxConsumers: 1, ConsumerLimits: nats.StreamConsumerLimits{InactiveThreshold: 1, MaxAckPending: 1}}
	_, err = js.AddStream(config)
	must(err)
	m, _ := FindStream(srv, "A", "S")
	holds := func(want uint64) {
		t.Helper()
		if got := m.Store().State().Msgs; got != want {
			t.Fatalf("the stream has %d messages, want %d", got, want)
		}
	}

	wide := m.AddStandIn([]string{"a.>", "b", "c"})
	m.AddStandIn([]string{"a.*", "b"})
	for _, subject := range []string{"a.x", "a.x.y", "b", "c", "unwanted"} {
		must(TimerPublisher{Machine: m}.Publish(TimerMessage{Subject: subject}))
	}
	holds(4)

	// The server visits all consumers for each of these.
	_, err = srv.Jsz(&server.JSzOptions{Accounts: true, Streams: true, Consumer: true, DirectConsumer: true})
	must(err)
	config.MaxMsgSize = 1 << 16
	_, err = js.UpdateStream(config)
	must(err)
	must(js.PurgeStream("S", &nats.StreamPurgeRequest{Subject: "c"}))
	holds(3)
	must(wide.Delete())
	holds(2)
	must(js.DeleteStream("S"))
	late := m.AddStandIn([]string{">"})
	must(late.Delete())
}
