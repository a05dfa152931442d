package tap_test

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
)

func TestUnsettledMessagesAreThoseWithoutAnAckOrATerm(t *testing.T) {
	t.Parallel()
	s, js, _ := withOrders(t)
	consumer := s.billing(js)
	s.ok(must(consumer.Next()).DoubleAck(s.ctx))
	next := func() jetstream.Msg {
		must(js.Publish(s.ctx, "orders.1", nil))
		return must(consumer.Next())
	}
	acked, terminated, delayed, unanswered := next(), next(), next(), next()
	s.ok(terminated.Term())
	s.ok(delayed.NakWithDelay(time.Hour))
	s.ok(acked.DoubleAck(s.ctx))
	want := []string{delayed.Reply(), unanswered.Reply()}
	slices.Sort(want)
	if got := s.tap.Unsettled(math.MaxInt64); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestHandlingTimeIsThatOfABatch(t *testing.T) {
	t.Parallel()
	s, js, _ := withOrders(t)
	consumer := s.billing(js)
	first := must(consumer.Next())
	if !s.in.BeforeFirstAck() {
		t.Error("the first message is not in hand")
	}
	must(js.Publish(s.ctx, "orders.1", nil))
	second := must(consumer.Next())
	s.ok(first.DoubleAck(s.ctx))
	s.ok(second.DoubleAck(s.ctx))
	want := time.Duration(s.nth(1, history.AppAck).At - s.nth(1, history.AppDeliver).At)
	if got := s.tap.HandlingTime(); got != want || s.in.BeforeFirstAck() {
		t.Errorf("the handling time is %v, want %v; before the first ack: %v", got, want, s.in.BeforeFirstAck())
	}
}

func TestTheLastDeliveryIsNotSafeToBringForward(t *testing.T) {
	t.Parallel()
	s, js, _ := withOrders(t)
	consumer := must(js.CreateConsumer(s.ctx, "ORDERS", jetstream.ConsumerConfig{Durable: "billing", MaxDeliver: 3}))
	for _, want := range []int{1, 0} {
		m := must(consumer.Next())
		if got := s.tap.SafeToRedeliver(math.MaxInt64); len(got) != want || len(s.tap.Unsettled(math.MaxInt64)) != 1 {
			t.Errorf("after the delivery %s, these are safe to redeliver: %q", m.Reply(), got)
		}
		s.ok(m.Nak())
	}
}
