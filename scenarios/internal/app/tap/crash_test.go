package tap_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/app/tap"
	"github.com/unibus/unibus/sut/base/await"
)

func (s *tapped) billing(js jetstream.JetStream) jetstream.Consumer {
	return must(js.CreateOrUpdateConsumer(s.ctx, "ORDERS",
		jetstream.ConsumerConfig{Durable: "billing", FilterSubject: "orders.1", AckWait: time.Hour}))
}

// A handler takes an order, publishes a result and acks. Each crash point must stop it at its own step, and the order
// must be redelivered long before its ack wait has passed, unless the ack got through.
func TestEachCrashPointStopsAHandlerAtItsStep(t *testing.T) {
	for _, c := range []struct {
		fault          string
		stepsSeen      int // of the handler's three: the delivery, the publish ack, and the reply to its ack
		resultIsStored bool
	}{
		{fault: tap.KillBeforeDelivery},
		{fault: tap.KillAfterDelivery, stepsSeen: 1},
		{fault: tap.KillAtPublish, stepsSeen: 1},
		{fault: tap.KillBeforePublishAck, stepsSeen: 1, resultIsStored: true},
		{fault: tap.KillAfterPublishAck, stepsSeen: 2, resultIsStored: true},
		{fault: tap.KillBeforeAck, stepsSeen: 2, resultIsStored: true},
		{fault: tap.KillAfterAck, stepsSeen: 2, resultIsStored: true},
	} {
		t.Run(c.fault, func(t *testing.T) {
			t.Parallel()
			s, js, direct := withOrders(t)
			consumer := s.billing(js)
			s.ok(must(consumer.Next()).DoubleAck(s.ctx))
			must(js.Publish(s.ctx, "orders.1", nil))
			points := s.tap.CrashPoints(s.in)
			hits, recent := s.tap.ArmCrash(s.ctx, points[slices.IndexFunc(points, func(p tap.CrashPoint) bool {
				return p.Fault == c.fault
			})], s.in)
			steps := make(chan bool, 3)
			go func() { // it hangs at the crash point, until its connection is closed
				m, err := consumer.Next()
				if err != nil {
					return
				}
				steps <- true
				if _, err := js.Publish(s.ctx, "orders.2", nil); err == nil {
					steps <- true
					steps <- m.DoubleAck(s.ctx) == nil
				}
			}()
			<-hits
			for range c.stepsSeen {
				<-steps
			}
			if !recent || !js.Conn().IsConnected() {
				t.Fatalf("the step is recent: %v; the process can tell that it has crashed: %v", recent, js.Conn().IsClosed())
			}
			s.in.Restore(c.fault)
			await.Until(s.ctx, time.Millisecond, func() bool { return s.server.NumClients() == 1 })
			if len(steps) > 0 && <-steps {
				t.Error("the handler got past the crash point")
			}
			if stored := must(direct.Info(s.ctx)).State.Msgs; (stored == 3) != c.resultIsStored {
				t.Errorf("%d messages are stored", stored)
			}
			fresh := must(direct.Consumer(s.ctx, "billing"))
			if c.fault == tap.KillAfterAck {
				await.Until(s.ctx, time.Millisecond, func() bool { return must(fresh.Info(s.ctx)).NumAckPending == 0 })
				s.ok(s.ctx.Err())
			} else if again := must(must(fresh.Next()).Metadata()); again.Sequence.Stream != 2 || again.NumDelivered != 2 {
				t.Errorf("the next delivery is %+v", again)
			}
			if got := s.nth(1, history.AppDisconnect).Fault; got != c.fault {
				t.Errorf("the connection was cut by %q", got)
			}
		})
	}
}

func TestNoCrashWhileRedeliveriesAreInHand(t *testing.T) {
	s, js, _ := withOrders(t)
	consumer := s.billing(js)
	s.ok(must(consumer.Next()).Nak())
	redelivered := must(consumer.Next())
	hits := s.tap.ArmFault(s.ctx, tap.KillAtPublish, s.in)
	if _, err := js.PublishAsync("orders.2", nil); err != nil {
		t.Fatal(err)
	}
	// On a stalled machine the tap may rightly have lost its patience.
	if first := s.nth(2, history.AppPublish); first.Fault != "" && first.At-s.nth(2, history.AppDeliver).At < 5e9 {
		t.Fatal("a crash has interrupted the work on a redelivery")
	}
	s.ok(redelivered.Ack())
	must(js.PublishAsync("orders.3", nil))
	<-hits
	s.ok(s.ctx.Err())
}

func TestCrashPointsAreThoseOfTheStepsSeen(t *testing.T) {
	s, js, _ := withOrders(t)
	for _, name := range []string{"", "", "billing"} { // each process would create another ephemeral consumer
		consumer := must(js.CreateConsumer(s.ctx, "ORDERS", jetstream.ConsumerConfig{Durable: name}))
		s.ok(must(consumer.Next()).DoubleAck(s.ctx))
	}
	must(must(js.OrderedConsumer(s.ctx, "ORDERS", jetstream.OrderedConsumerConfig{})).Next()) // it has no acks
	bucket := must(js.CreateKeyValue(s.ctx, jetstream.KeyValueConfig{Bucket: "carts"}))
	must(bucket.Put(s.ctx, "alice", nil))
	counts := map[string]int{}
	for _, p := range s.tap.CrashPoints(s.in) {
		counts[p.Target()]++
	}
	const want = "map[an ephemeral consumer of ORDERS:4 bucket carts:3 consumer ORDERS/billing:4 stream ORDERS:3]"
	if fmt.Sprint(counts) != want {
		t.Errorf("the crash points are %v", counts)
	}
	points := s.tap.CrashPoints(s.in)
	i := slices.IndexFunc(points, func(p tap.CrashPoint) bool { return p.String() == "before a write to bucket carts" })
	hits, _ := s.tap.ArmCrash(s.ctx, points[i], s.in)
	must(js.Publish(s.ctx, "orders.2", nil)) // another target
	must(js.PublishAsync("$KV.carts.bob", nil))
	if hit := <-hits; hit.Instance == nil {
		t.Error("a write of another key was not hit")
	}
}
