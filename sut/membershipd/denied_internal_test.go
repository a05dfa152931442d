package membershipd

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// refusedFor sends a request, and reports whether the firewall refuses it for the given reason.
func refusedFor(t *testing.T, nc *nats.Conn, subject, body, reason string) bool {
	t.Helper()
	before := nc.LastError()
	if err := errors.Join(nc.PublishRequest(subject, nc.NewInbox(), []byte(body)), servertest.Flush(nc)); err != nil {
		t.Fatal(err)
	}
	after := nc.LastError()
	return !errors.Is(after, before) && strings.Contains(after.Error(), reason)
}

func (s *stage) setSubjects(t *testing.T, stream string, subjects ...string) {
	t.Helper()
	_, err := insist(t.Context(), func(ctx context.Context) (jetstream.Stream, error) {
		return s.js.UpdateStream(ctx, jetstream.StreamConfig{Name: stream, Subjects: subjects, Replicas: 3,
			AllowDirect: true})
	})
	if err != nil {
		t.Fatal(err)
	}
}

func (s *stage) publishTo(t *testing.T, subjects ...string) {
	t.Helper()
	for _, subject := range subjects {
		if _, err := s.js.Publish(t.Context(), subject, nil); err != nil {
			t.Fatal(err)
		}
	}
}

func TestDenyHoldsWhenAStreamsSubjectsChange(t *testing.T) {
	t.Parallel()
	s := newStage(t, nil)
	s.stream(t, "EVENTS", "orders.>")
	s.role(t, access.Role{Name: "reader", Deny: []string{"payroll.>"},
		Streams: []access.StreamGrant{{Name: "EVENTS", Access: access.StreamRead}}})
	nc := s.user(t, "rita", "reader", 1)
	if _, err := NewPatientJetStream(t, nc).CreateConsumer(t.Context(), "EVENTS",
		jetstream.ConsumerConfig{Durable: "all"}); err != nil {
		t.Fatal("a stream without denied subjects needs no filter:", err)
	}
	pulled, err := nc.SubscribeSync(nc.NewInbox())
	if err != nil {
		t.Fatal(err)
	}
	err = nc.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.EVENTS.all", pulled.Subject, []byte(`{"batch":9}`))
	if err := errors.Join(err, servertest.Flush(nc)); err != nil {
		t.Fatal(err)
	}

	s.setSubjects(t, "EVENTS", "orders.>", "payroll.>")
	s.publishTo(t, "payroll.ceo", "orders.new")
	if m, err := pulled.NextMsg(servertest.WaitTimeout); err != nil || m.Subject != "orders.new" {
		t.Errorf("a pull from before the stream had the denied subject gets %v, %v", m, err)
	}

	s.setSubjects(t, "EVENTS", "orders.>")
	nc = s.user(t, "rolf", "reader", 2) // this node has cached nothing
	for subject, body := range map[string]string{
		"$JS.API.STREAM.MSG.GET.EVENTS":        `{"seq":1}`,
		"$JS.API.DIRECT.GET.EVENTS":            `{"last_by_subj":"payroll.ceo"}`,
		"$JS.API.STREAM.INFO.EVENTS":           `{"subjects_filter":">"}`,
		"$JS.API.CONSUMER.CREATE.EVENTS":       `{"stream_name":"EVENTS","config":{}}`,
		"$JS.API.CONSUMER.MSG.NEXT.EVENTS.all": `1`,
	} {
		if !refusedFor(t, nc, subject, body, "_R_.") {
			t.Errorf("%s is allowed, although the stream still holds a denied message", subject)
		}
	}
}
