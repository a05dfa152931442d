package natstest_test

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/scenarios/natstest"
	"github.com/unibus/unibus/sut/base/await"
)

// A booker books each order and publishes an invoice. Its bookings outlive a crash, like a database.
type booker struct {
	remembersInMemory bool // it skips redeliveries with a set that a crash loses
	omitsID           bool

	mu       sync.Mutex
	bookings map[string]int
}

func (b *booker) run(ctx context.Context, url string) {
	nc, err := nats.Connect(url)
	if err != nil {
		return
	}
	defer nc.Close()
	js, _ := jetstream.New(nc)
	consumer, err := js.Consumer(ctx, "ORDERS", "booker")
	if err != nil {
		return
	}
	seen := map[string]bool{}
	_, _ = consumer.Consume(func(m jetstream.Msg) {
		order := string(m.Data())
		b.mu.Lock()
		if b.bookings[order] == 0 || b.remembersInMemory && !seen[order] {
			b.bookings[order]++
		}
		b.mu.Unlock()
		seen[order] = true
		if b.omitsID {
			order = ""
		}
		if _, err := js.Publish(ctx, "invoices", m.Data(), jetstream.WithMsgID(order)); err == nil {
			_ = m.Ack()
		}
	})
	<-ctx.Done()
}

func TestCrashAtEveryPoint(t *testing.T) {
	for name, c := range map[string]struct {
		booker  *booker
		failure string
	}{
		"correct":             {booker: &booker{}},
		"remembers in memory": {booker: &booker{remembersInMemory: true}},
		"omits the ID":        {booker: &booker{omitsID: true}, failure: "a redelivery repeated the work"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, 0)
			b := c.booker
			b.bookings = map[string]int{}
			orders := r.create(jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders"}})
			r.create(jetstream.StreamConfig{Name: "INVOICES", Subjects: []string{"invoices"}})
			consumer := r.consumer(orders, "booker")
			r.Follows(natstest.Rule{Each: "orders", LeadsTo: "invoices", By: "payload"})
			placed := 0
			r.CrashAtEveryPoint(b.run, func() {
				placed++
				_, err := r.js.Publish(r.Context(), "orders", []byte(strconv.Itoa(placed)))
				r.must(err)
			})
			await.Until(r.Context(), 10*time.Millisecond, func() bool {
				info, err := consumer.Info(r.Context())
				r.must(err)
				return info.NumPending == 0 && info.NumAckPending == 0
			})
			r.verify(c.failure)
			b.mu.Lock()
			defer b.mu.Unlock()
			most := slices.Max(slices.Collect(maps.Values(b.bookings)))
			if len(b.bookings) != placed || (most > 1) != b.remembersInMemory {
				t.Errorf("%d of %d orders are booked, up to %d times", len(b.bookings), placed, most)
			}
		})
	}
}
