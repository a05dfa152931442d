package membershipd

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

func ordersReader(name string) access.Role {
	return access.Role{Name: name, Streams: []access.StreamGrant{{Name: "ORDERS", Access: access.StreamRead}}}
}

// awaitPause waits until the consumer "billing" of ORDERS has a pause_until that satisfies want. It is zero if unset.
func (s *stage) awaitPause(t *testing.T, what string, want func(until time.Time) bool) {
	t.Helper()
	servertest.RetryUntil(t, what, func(ctx context.Context) bool {
		info, err := streams.Client{NC: s.owner}.ConsumerInfo(ctx, "ORDERS", "billing")
		if streams.NotFound(err) {
			t.Fatalf("%s: the consumer is deleted", what)
		}
		if info.Config.PauseUntil == nil {
			return err == nil && want(time.Time{})
		}
		return want(*info.Config.PauseUntil)
	})
}

func TestRevocationKeepsDurableConsumers(t *testing.T) {
	t.Parallel()
	s := newStage(t, nil)
	if _, err := s.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"},
		Replicas: 3, Retention: jetstream.InterestPolicy}); err != nil {
		t.Fatal(err)
	}
	role := ordersReader("app")
	s.role(t, role)
	key := s.add(t, s.admin, "app", "app")
	config := jetstream.ConsumerConfig{Durable: "billing", DeliverSubject: access.InboxByName("app") + ".billing"}
	declare := func() *nats.Conn {
		nc, err := s.login(key, 1)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := insist(t.Context(), func(ctx context.Context) (jetstream.PushConsumer, error) {
			return servertest.JetStream(t, nc).CreateOrUpdatePushConsumer(ctx, "ORDERS", config)
		}); err != nil {
			t.Fatal(err)
		}
		return nc
	}
	declare()
	s.publishTo(t, "orders.new")
	suspended := func(until time.Time) bool { return until.After(time.Now().AddDate(100, 0, 0)) }

	if _, err := s.admin.DisableUser(t.Context(), "app"); err != nil {
		t.Fatal(err)
	}
	s.awaitPause(t, "disabling pauses the consumer", suspended)
	change, err := s.admin.EnableUser(t.Context(), "app")
	if err != nil {
		t.Fatal(err)
	}
	s.wantEverywhere(t, access.Users, change)
	s.awaitPause(t, "enabling resumes the consumer", time.Time.IsZero)

	maintenanceEnd := time.Now().Add(time.Hour)
	if _, err := s.js.PauseConsumer(t.Context(), "ORDERS", "billing", maintenanceEnd); err != nil {
		t.Fatal(err)
	}
	s.awaitPause(t, "the administrator's pause applies", maintenanceEnd.Equal)
	outdated := jetstream.ConsumerInfo{Stream: "ORDERS", Name: "billing"}
	err = streams.Client{NC: s.owner}.ReplacePause(t.Context(), outdated, time.Time{})
	if !streams.HasCode(err, streams.CodeWrongSequence) {
		t.Fatal("a slow node ends a pause that it has not seen:", err)
	}
	s.role(t, access.Role{Name: "app"})
	s.awaitPause(t, "a role without the stream pauses the consumer", suspended)
	s.role(t, role)
	s.awaitPause(t, "the correction restores the administrator's pause", maintenanceEnd.Equal)
	if _, err := s.js.ResumeConsumer(t.Context(), "ORDERS", "billing"); err != nil {
		t.Fatal(err)
	}

	role.Deny, role.Consumers = []string{"orders.secret"}, []string{"ORDERS/billing"}
	s.role(t, role)
	s.awaitPause(t, "a denied subject pauses the consumer", suspended)
	nc, err := s.login(key, 2)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := servertest.JetStream(t, nc).ResumeConsumer(t.Context(), "ORDERS", "billing"); err == nil {
		t.Error("the user resumes a forbidden consumer")
	}
	// A restore resumes consumers in this way, whatever has been revoked since the backup.
	if resumed, err := s.js.ResumeConsumer(t.Context(), "ORDERS", "billing"); err != nil || !resumed.Paused {
		t.Errorf("an administrator's request lets a forbidden consumer deliver: %+v, %v", resumed, err)
	}
	if _, err := s.js.CreatePushConsumer(t.Context(), "ORDERS", config); err != nil {
		t.Error("create the suspended consumer again:", err)
	}
	config.FilterSubject = "orders.new"
	sub, err := declare().SubscribeSync(config.DeliverSubject)
	if err != nil {
		t.Fatal(err)
	}
	if m, err := sub.NextMsg(servertest.WaitTimeout); err != nil || m.Subject != "orders.new" {
		t.Errorf("with an allowed filter, the consumer delivers %v, %v", m, err)
	}
}

func TestReadersChangeOnlyTheirRolesConsumers(t *testing.T) {
	t.Parallel()
	s := newStage(t, nil)
	s.stream(t, "ORDERS", "orders.>")
	granted, manager := ordersReader("granted"), ordersReader("manager")
	granted.Consumers, manager.Streams[0].Access = []string{"ORDERS/billing"}, access.StreamManage
	for _, role := range []access.Role{ordersReader("shop"), ordersReader("other"), granted, manager} {
		s.role(t, role)
	}
	users := map[string]jetstream.JetStream{"admin": s.js.JetStream}
	for i, name := range []string{"shop-a", "shop-b", "other-a", "granted-a", "manager-a"} {
		role, _, _ := strings.Cut(name, "-")
		users[name] = servertest.JetStream(t, s.user(t, name, role, i%3))
	}
	const remove = "delete"
	for _, c := range []struct {
		user, consumer, filter, description string
		allowed                             bool
	}{
		{"admin", "billing", "orders.new", "", true},
		{"shop-a", "billing", "orders.new", "", true}, // changes nothing
		{"shop-a", "billing", "orders.old", "", false},
		{"shop-a", "billing", "orders.new", "mine", true}, // loses no message of a consumer without a role
		{"shop-a", "billing", remove, "", false},
		{"granted-a", "billing", "orders.old", "", true},
		{"granted-a", "billing", remove, "", true},

		{"shop-a", "worker", "orders.new", "", true},
		{"shop-b", "worker", "orders.old", "", true},
		{"other-a", "worker", "orders.old", "", true}, // changes nothing
		{"other-a", "worker", "orders.new", "", false},
		{"other-a", "worker", "orders.old", "mine", false},
		{"other-a", "worker", remove, "", false},
		{"granted-a", "worker", remove, "", false},
		{"admin", "worker", "orders.new", "", true},
		{"manager-a", "worker", "orders.old", "", true},
		{"shop-b", "worker", remove, "", true}, // the others' updates have not taken it from the role
	} {
		attempts := 0
		_, err := insist(t.Context(), func(ctx context.Context) (jetstream.Consumer, error) {
			if attempts++; c.filter == remove {
				err := users[c.user].DeleteConsumer(ctx, "ORDERS", c.consumer)
				if attempts > 1 && errors.Is(err, jetstream.ErrConsumerNotFound) {
					err = nil // an attempt without an answer has deleted it
				}
				return nil, err
			}
			return users[c.user].CreateOrUpdateConsumer(ctx, "ORDERS", jetstream.ConsumerConfig{Durable: c.consumer,
				FilterSubject: c.filter, Description: c.description})
		})
		_, refused := errors.AsType[jetstream.JetStreamError](err)
		if c.allowed && err != nil || !c.allowed && !refused {
			t.Fatalf("%+v: %v", c, err)
		}
	}

	temporary, err := PatientJetStream{users["shop-a"]}.CreateConsumer(t.Context(), "ORDERS", jetstream.ConsumerConfig{})
	if err != nil {
		t.Fatal(err)
	}
	name := temporary.CachedInfo().Name
	if err := users["other-a"].DeleteConsumer(t.Context(), "ORDERS", name); err == nil {
		t.Error("another role deletes an ephemeral consumer")
	}
	request := server.CreateConsumerRequest{Stream: "ORDERS", Config: server.ConsumerConfig{Name: name,
		FilterSubject: "orders.old", AckPolicy: server.AckExplicit}}
	err = streams.Client{NC: users["other-a"].Conn()}.Call(t.Context(), "$JS.API.CONSUMER.CREATE.ORDERS", request,
		&struct{}{})
	if !streams.HasCode(err, int(server.JSBadRequestErr)) {
		t.Errorf("an update that names the consumer only in its body: %v", err)
	}
	if err := users["shop-a"].DeleteConsumer(t.Context(), "ORDERS", name); err != nil {
		t.Error("delete the user's own ephemeral consumer:", err)
	}
}

func TestReaderUsesAndRemovesItsOwnConsumers(t *testing.T) {
	t.Parallel()
	s := newStage(t, nil)
	s.stream(t, "ORDERS", "orders.>")
	s.publishTo(t, "orders.new")
	s.role(t, ordersReader("shop"))
	nc := s.user(t, "shop", "shop", 1)
	js := NewPatientJetStream(t, nc)
	for range 2 { // the second call is that of a restarted worker
		if _, err := js.CreateConsumer(t.Context(), "ORDERS", jetstream.ConsumerConfig{Durable: "worker"}); err != nil {
			t.Fatal(err)
		}
	}
	ordered, err := js.OrderedConsumer(t.Context(), "ORDERS", jetstream.OrderedConsumerConfig{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := ordered.Next(jetstream.FetchMaxWait(servertest.WaitTimeout)); err != nil {
		t.Fatal(err)
	}
	if err := js.DeleteConsumer(t.Context(), "ORDERS", ordered.CachedInfo().Name); err != nil {
		t.Error(err)
	}
	legacy, err := nc.JetStream(nats.MaxWait(servertest.WaitTimeout))
	if err != nil {
		t.Fatal(err)
	}
	sub, err := legacy.SubscribeSync("orders.new", nats.Durable("push"))
	if err != nil {
		t.Fatal(err)
	}
	_, err = sub.NextMsg(servertest.WaitTimeout)
	if err := errors.Join(err, sub.Unsubscribe()); err != nil { // which deletes the consumer
		t.Error(err)
	}
}

func TestAReaderDeclaresAConsumerThatInheritsALimit(t *testing.T) {
	t.Parallel()
	s := newStage(t, nil)
	if _, err := s.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS",
		ConsumerLimits: jetstream.StreamConsumerLimits{InactiveThreshold: time.Hour}}); err != nil {
		t.Fatal(err)
	}
	s.role(t, ordersReader("app"))
	reader := servertest.JetStream(t, s.user(t, "app", "app", 0))
	for _, js := range []jetstream.JetStream{s.js.JetStream, reader} {
		if _, err := js.CreateConsumer(t.Context(), "ORDERS", jetstream.ConsumerConfig{Name: "billing"}); err != nil {
			t.Fatal(err)
		}
	}
}
