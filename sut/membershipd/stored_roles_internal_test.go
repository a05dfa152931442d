package membershipd

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/firewall"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// TestClientsOfTheFirstRelease uses a role as release 5da7d72 stored it.
//
//workaround:test expected-id expected-id
func TestClientsOfTheFirstRelease(t *testing.T) {
	t.Parallel()
	s := newStage(t, nil)
	s.stream(t, "ORDERS", "orders.>")
	s.stream(t, "LOGS", "app.logs")
	role := access.Role{Name: "app", Publish: []string{"app.>", "orders.>"}, Subscribe: []string{"app.>", "prices.>"},
		Streams: []access.StreamGrant{{Name: "ORDERS", Access: access.StreamRead}}}
	s.role(t, role)
	nc := s.user(t, "app", "app", 1)
	js := servertest.JetStream(t, nc)
	t.Run("expected-id", func(t *testing.T) { testExpectedID(t, js) })
	t.Run("push consumer", func(t *testing.T) { s.testPushConsumer(t, nc, js, role) })
}

func testExpectedID(t *testing.T, js jetstream.JetStream) {
	for _, c := range []struct {
		id, after string
		sequence  uint64 // expected too, unless it is 0
		want      uint64 // 0 for a refusal
	}{
		{"a", "none yet", 0, 0}, {"a", "", 0, 1}, {"b", "a", 0, 2}, {"c", "wrong", 0, 0}, {"c", "a", 0, 0},
		{"c", "b", 1, 0}, {"c", "b", 2, 3}, {"d", "c", 0, 4},
	} {
		opts := []jetstream.PublishOpt{jetstream.WithMsgID(c.id), jetstream.WithExpectLastMsgID(c.after)}
		if c.sequence > 0 {
			opts = append(opts, jetstream.WithExpectLastSequence(c.sequence))
		}
		ack, err := insist(t.Context(), func(ctx context.Context) (*jetstream.PubAck, error) {
			return js.Publish(ctx, "orders."+c.id, []byte("body"), opts...)
		})
		var refusal *jetstream.APIError
		if c.want == 0 && !errors.As(err, &refusal) || c.want > 0 && (err != nil || ack.Sequence != c.want) {
			t.Fatalf("%+v: %+v, %v", c, ack, err)
		}
	}
	servertest.RetryUntil(t, "a whole chain is stored", func(ctx context.Context) bool { return publishChain(ctx, t, js) })
}

// publishChain sends messages that each expect one that is not acknowledged yet. It returns false if the cluster was
// too slow for that. Any earlier refusal ends the test.
func publishChain(ctx context.Context, t *testing.T, js jetstream.JetStream) bool {
	const firewallWait = time.Second // for the expected message
	var chain []jetstream.PubAckFuture
	began, last := time.Now(), ""
	for range 6 {
		id := rand.Text()
		f, err := js.PublishAsync("orders.chain", nil, jetstream.WithMsgID(id), jetstream.WithExpectLastMsgID(last))
		if err != nil {
			t.Fatal(err)
		}
		chain, last = append(chain, f), id
	}
	for i, f := range chain {
		select {
		case <-f.Ok():
		case <-ctx.Done():
			return false
		case err := <-f.Err():
			if time.Since(began) < firewallWait {
				t.Fatalf("message %d of a chain: %v", i, err)
			}
			<-ctx.Done() // the firewall waits for each of the others too
			return false
		}
	}
	return true
}

func (s *stage) testPushConsumer(t *testing.T, nc *nats.Conn, js jetstream.JetStream, role access.Role) {
	if _, err := js.Publish(t.Context(), "orders.pushed", []byte("pushed")); err != nil {
		t.Fatal(err)
	}
	// one that it may only subscribe to, one that a stream stores, and two of the servers
	for _, subject := range []string{"prices.mine", "app.logs", "$JS.API.INFO", "unibus.v1.users.show"} {
		body := fmt.Appendf(nil, `{"stream_name":"ORDERS","config":{"deliver_subject":%q}}`, subject)
		if err := errors.Join(nc.Publish("$JS.API.CONSUMER.CREATE.ORDERS", body), servertest.Flush(nc)); err != nil {
			t.Fatal(err)
		}
		if err := nc.LastError(); err == nil || !strings.Contains(err.Error(), "deliver_subject."+subject) {
			t.Errorf("a consumer that delivers to %s: %v", subject, err)
		}
	}
	sub, err := nc.SubscribeSync("app.delivered")
	if err != nil {
		t.Fatal(err)
	}
	noPublishing, noReading := role, role
	noPublishing.Publish, noReading.Streams = []string{"orders.>"}, nil
	for i, less := range []access.Role{noPublishing, noReading} {
		s.role(t, role)
		name := fmt.Sprint("pushed", i)
		c, err := js.CreatePushConsumer(t.Context(), "ORDERS", jetstream.ConsumerConfig{Durable: name,
			FilterSubject: "orders.pushed", DeliverSubject: "app.delivered",
			Metadata: map[string]string{firewall.OwnerKey: "another"}})
		if err != nil {
			t.Fatal(err)
		}
		if owner := c.CachedInfo().Config.Metadata[firewall.OwnerKey]; owner != "app" {
			t.Errorf("the consumer belongs to %q", owner)
		}
		if m, err := sub.NextMsg(servertest.WaitTimeout); err != nil || string(m.Data) != "pushed" {
			t.Fatalf("the consumer delivers %v, %v", m, err)
		}
		s.role(t, less)
		servertest.RetryUntil(t, "the consumer is paused", func(ctx context.Context) bool {
			info, err := streams.Client{NC: s.owner}.ConsumerInfo(ctx, "ORDERS", name)
			return err == nil && info.Paused
		})
		if err := s.js.DeleteConsumer(t.Context(), "ORDERS", name); err != nil { // it would resume in the next round
			t.Fatal(err)
		}
	}
}
