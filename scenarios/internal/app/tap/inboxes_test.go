package tap_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/base/await"
)

// reconnecting returns a client that reconnects at once.
func (s *tapped) reconnecting() jetstream.JetStream {
	nc := must(nats.Connect(s.url, nats.MaxReconnects(-1), nats.ReconnectWait(time.Millisecond),
		nats.ReconnectJitter(0, 0)))
	s.Cleanup(nc.Close)
	return must(jetstream.New(nc))
}

func (s *tapped) pullConsumer(js jetstream.JetStream, name string) jetstream.Consumer {
	return must(js.CreateConsumer(s.ctx, "ORDERS", jetstream.ConsumerConfig{Durable: name}))
}

// whileDisconnected calls stop during an outage, and waits until the client has reconnected.
func (s *tapped) whileDisconnected(nc *nats.Conn, stop func()) {
	s.ok(nc.Flush())
	s.in.Cut("cut")
	await.Until(s.ctx, time.Millisecond, nc.IsReconnecting)
	subscriptions := nc.NumSubscriptions()
	stop()
	await.Until(s.ctx, time.Millisecond, func() bool { return nc.NumSubscriptions() < subscriptions })
	s.in.Restore("cut")
	await.Until(s.ctx, time.Millisecond, nc.IsConnected)
	s.ok(nc.Flush())
}

func TestWaysToStopAConsumer(t *testing.T) {
	for name, c := range map[string]struct {
		stops   func(*tapped, jetstream.JetStream)
		atError bool
	}{
		"a pull subscription of the older API": {stops: func(s *tapped, js jetstream.JetStream) {
			s.pullConsumer(js, "c")
			sub := must(must(js.Conn().JetStream()).PullSubscribe("", "c", nats.Bind("ORDERS", "c")))
			must(sub.Fetch(1))
			s.ok(sub.Unsubscribe())
		}},
		"an iterator without an open pull": {stops: func(s *tapped, js jetstream.JetStream) {
			must(js.Publish(s.ctx, "orders.2", nil))
			messages := must(s.pullConsumer(js, "c").Messages(jetstream.PullMaxMessages(1)))
			must(messages.Next())
			must(messages.Next())
			messages.Stop()
		}},
		"Stop while disconnected": {stops: func(s *tapped, js jetstream.JetStream) {
			must(s.pullConsumer(js, "kept").Consume(func(jetstream.Msg) {}))
			s.whileDisconnected(js.Conn(), must(s.pullConsumer(js, "c").Consume(func(jetstream.Msg) {})).Stop)
		}},
		"a Fetch that an outage ends is no stop": {stops: func(s *tapped, js jetstream.JetStream) {
			nc := js.Conn()
			s.pullConsumer(js, "fetched")
			fetch := func() *nats.Subscription {
				sub := must(nc.SubscribeSync(nats.NewInbox()))
				s.ok(nc.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.ORDERS.fetched", sub.Subject,
					[]byte(`{"batch":1,"expires":600000000000}`)))
				return sub
			}
			first := fetch()
			must(first.NextMsgWithContext(s.ctx))
			s.ok(first.Unsubscribe())
			second := fetch()
			s.whileDisconnected(nc, func() { s.ok(second.Unsubscribe()) })
			must(s.pullConsumer(js, "c").Consume(func(jetstream.Msg) {})).Stop()
		}},
		"the library stops at a deletion": {atError: true, stops: func(s *tapped, js jetstream.JetStream) {
			must(s.pullConsumer(js, "c").Consume(func(jetstream.Msg) {}))
			s.nth(1, history.AppDeliver)
			s.ok(s.reader().JS.DeleteConsumer(s.ctx, "ORDERS", "c"))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s, _, _ := withOrders(t)
			c.stops(s, s.reconnecting())
			if x := s.nth(1, history.AppUnsubscribe); x.Consumer != "c" || (x.Outcome == history.Failed) != c.atError {
				t.Errorf("recorded %+v", x)
			}
		})
	}
}
