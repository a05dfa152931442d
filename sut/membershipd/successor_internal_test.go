package membershipd

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

func TestASuccessorIsToldToTakeOverAPushConsumer(t *testing.T) {
	t.Parallel()
	s := newStage(t, nil)
	s.stream(t, "ORDERS", "orders.>")
	role := ordersReader("app")
	role.Publish, role.Subscribe = []string{"deliver.>"}, []string{"deliver.>"}
	s.role(t, role)
	nc, err := s.login(s.add(t, s.admin, "successor", "app"), 2)
	if err != nil {
		t.Fatal(err)
	}
	successor := servertest.JetStream(t, nc)
	declare := func(js jetstream.JetStream, subject string) {
		if _, err := insist(t.Context(), func(ctx context.Context) (jetstream.PushConsumer, error) {
			return js.CreateOrUpdatePushConsumer(ctx, "ORDERS",
				jetstream.ConsumerConfig{Durable: "billing", DeliverSubject: subject})
		}); err != nil {
			t.Fatal(err)
		}
	}
	s.publishTo(t, "orders.new")

	for _, c := range []struct{ user, oldSubject, newSubject string }{
		{"first", access.InboxByName("first") + ".billing", access.InboxByName("successor") + ".billing"},
		{"second", "deliver.billing", "deliver.billing"},
	} {
		former, err := s.login(s.add(t, s.admin, c.user, "app"), 1)
		if err != nil {
			t.Fatal(err)
		}
		declare(servertest.JetStream(t, former), c.oldSubject)
		if _, err := s.admin.DeleteUser(t.Context(), c.user); err != nil {
			t.Fatal(err)
		}
		s.awaitPause(t, "an administrator sees the pause", func(until time.Time) bool { return !until.IsZero() })
		servertest.RetryUntil(t, "binding fails with advice", func(ctx context.Context) bool {
			_, err := successor.PushConsumer(ctx, "ORDERS", "billing")
			return err != nil && strings.Contains(err.Error(), "to take it over")
		})

		declare(successor, c.newSubject)
		sub, err := nc.SubscribeSync(c.newSubject)
		if err != nil {
			t.Fatal(err)
		}
		if m, err := sub.NextMsg(servertest.WaitTimeout); err != nil || m.Subject != "orders.new" {
			t.Fatalf("after the takeover, the consumer delivers %v, %v", m, err)
		}
		servertest.RetryUntil(t, "binding works", func(ctx context.Context) bool {
			_, err := successor.PushConsumer(ctx, "ORDERS", "billing")
			return err == nil
		})
		if err := s.js.DeleteConsumer(t.Context(), "ORDERS", "billing"); err != nil {
			t.Fatal(err)
		}
	}
}
