package firewall_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/internal/firewall"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// TestUnmodifiedClient does what clients do that know nothing of their user's inbox.
func TestUnmodifiedClient(t *testing.T) {
	s := newScene(t, true)
	watcher, err := s.admin.SubscribeSync("_INBOX.>")
	if err != nil {
		t.Fatal(err)
	}
	plain := func() *nats.Conn { return dial(t, s.srv, alice, nats.CustomInboxPrefix("_INBOX")) }
	nc := plain()
	ctx := servertest.Context(t)
	must := func(what string, err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
	for _, size := range []int{0, 1, 100, 5000, 16 << 10, 100 << 10, 1000 << 10} {
		m, err := nc.Request("svc.echo", []byte(strings.Repeat("x", size)), servertest.WaitTimeout)
		must("request", err)
		if len(m.Data) != size || !strings.HasPrefix(m.Subject, "_INBOX.") {
			t.Errorf("%d bytes of %d came back on %s", len(m.Data), size, m.Subject)
		}
	}
	self, err := nc.SubscribeSync(nc.NewInbox())
	must("subscribe", err)
	must("publish to itself", nc.Publish(self.Subject, nil))
	if m, err := self.NextMsg(servertest.WaitTimeout); err != nil || m.Subject != self.Subject {
		t.Errorf("a message to itself: %v", err)
	}
	if _, err := nc.Request("svc.none", nil, servertest.WaitTimeout); !errors.Is(err, nats.ErrNoResponders) {
		t.Errorf("no service: %v", err)
	}
	js := servertest.JetStream(t, nc)
	for i := range 50 {
		_, err := js.PublishAsync(fmt.Sprintf("room.logs.%d", i), []byte("_INBOX_alice.-.x"))
		must("publish", err)
	}
	select {
	case <-js.PublishAsyncComplete():
	case <-ctx.Done():
		t.Fatal("no acknowledgements")
	}
	pull, err := js.CreateConsumer(ctx, "ORDERS", jetstream.ConsumerConfig{AckPolicy: jetstream.AckExplicitPolicy})
	must("create a consumer", err)
	m, err := servertest.Next(pull)
	must("fetch", err)
	must("acknowledge", m.DoubleAck(ctx))
	legacy, err := nc.JetStream(nats.MaxWait(servertest.WaitTimeout))
	must("JetStream", err)
	push := []nats.SubOpt{nats.Durable("push"), nats.DeliverAll(), nats.AckNone()}
	for i, opts := range [][]nats.SubOpt{{nats.OrderedConsumer()}, {nats.DeliverAll(), nats.AckNone()}, push, push} {
		sub, err := legacy.SubscribeSync("orders.>", append(opts, nats.BindStream("ORDERS"))...)
		must("a push consumer", err)
		if i < 3 { // the last one continues where the one before it stopped
			_, err = sub.NextMsg(servertest.WaitTimeout)
			must("a pushed message", err)
		}
		info, err := sub.ConsumerInfo()
		must("look at the consumer", err)
		if !strings.HasPrefix(info.Config.DeliverSubject, "_INBOX_alice.-.") {
			t.Errorf("the consumer delivers to %s", info.Config.DeliverSubject)
		}
		if i == 2 { // the durable consumer stays
			nc.Close()
			nc = plain()
			legacy, err = nc.JetStream(nats.MaxWait(servertest.WaitTimeout))
			must("JetStream", err)
			servertest.WaitUntil(t, "the server notices the close", func() bool {
				info, err := legacy.ConsumerInfo("ORDERS", "push")
				return err != nil || !info.PushBound
			})
			continue
		}
		must("unsubscribe", sub.Unsubscribe())
	}
	if m, err := watcher.NextMsg(silence); err == nil {
		t.Errorf("others see %s", m.Subject)
	}
	if s := nc.Stats(); s.Reconnects > 0 {
		t.Errorf("%d reconnects", s.Reconnects)
	}
}

// TestInboxesArePrivate holds that a user who subscribes to "_INBOX.>" gets only its own answers.
func TestInboxesArePrivate(t *testing.T) {
	srv := start(t, true, nil)
	admin, user := dial(t, srv, "admin"), dial(t, srv, alice)
	sub, err := user.SubscribeSync("_INBOX.>")
	if err != nil {
		t.Fatal(err)
	}
	if err := servertest.Flush(user); err != nil {
		t.Fatal(err)
	}
	for subject, want := range map[string]string{"_INBOX.1.a": "", "_INBOX_bob.1.a": "",
		"_INBOX_alice.-.1.a": "_INBOX.1.a"} {
		if err := admin.Publish(subject, nil); err != nil {
			t.Fatal(err)
		}
		got := ""
		if m, err := sub.NextMsg(silence); err == nil {
			got = m.Subject
		}
		if got != want {
			t.Errorf("a message to %s arrives as %q, want %q", subject, got, want)
		}
	}
}

// TestTranslatesInPieces: nats-server writes a message in several pieces where its buffers end.
func TestTranslatesInPieces(t *testing.T) {
	payload := "MSG _INBOX_alice.-.x 1 3\r\n"
	server := "PING\r\nMSG _INBOX_alice.-.x 1 3\r\nabc\r\nMSG room.x 2 " + fmt.Sprint(len(payload)) + "\r\n" +
		payload + "\r\n" +
		"HMSG _INBOX_alice.-.y.z 1 room.y 12 12\r\nNATS/1.0\r\n\r\n\r\n-ERR 'x'\r\nMSG _INBOX_alice.-.x 1 0\r\n\r\n"
	client := strings.Replace(strings.ReplaceAll(server, "_INBOX_alice.-.", "_INBOX."), "MSG _INBOX.x 1 3\r\n\r\n",
		payload+"\r\n", 1)
	for size := 1; size <= len(server); size++ {
		to := &pieces{}
		conn := firewall.Wrap(to, nil)
		conn.Permit(aliceRules)
		for rest := server; rest != ""; {
			n := min(size, len(rest))
			if k, err := conn.Write([]byte(rest[:n])); k != n || err != nil {
				t.Fatal(k, err)
			}
			rest = rest[n:]
		}
		if got := to.written.String(); got != client {
			t.Fatalf("in pieces of %d bytes:\ngot  %q\nwant %q", size, got, client)
		}
	}
}

func BenchmarkTranslate(b *testing.B) {
	for _, subject := range []string{"room.orders", "_INBOX_alice.-.Xs7dKq2mPz.a1B2c3D4"} {
		b.Run(subject[:5], func(b *testing.B) {
			text := []byte(strings.Repeat("MSG "+subject+" 1 16\r\n0123456789abcdef\r\n", 1000))
			conn := firewall.Wrap(nowhere{}, nil)
			conn.Permit(aliceRules)
			for n := 0; n < b.N; n += 1000 {
				if _, err := conn.Write(text); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
