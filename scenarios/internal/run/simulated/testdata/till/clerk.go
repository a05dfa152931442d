package main

import (
	"context"
	"crypto/rand"
	"os"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const ackWait = 4 * time.Second

// read returns when ctx ends.
func (t till) read(ctx context.Context) {
	switch {
	case has("no-clerk"):
	case has("subscriber"):
		t.subscribe(t.nc)
	case has("own-connections"):
		go t.reconnectByHand()
	case has("push"):
		sub := t.push()
		defer func() { _ = sub.Unsubscribe() }()
	default:
		go t.pull()
	}
	<-ctx.Done()
}

func (t till) subscribe(nc *nats.Conn) {
	sub := must(nc.QueueSubscribe("orders", "clerks", func(m *nats.Msg) { dispatch(func() { t.work(string(m.Data)) }) }))
	_ = sub.SetPendingLimits(10, -1)
}

func (t till) reconnectByHand() {
	for first := true; ; first = false {
		nc := retry(func(context.Context) (*nats.Conn, error) {
			return nats.Connect(os.Getenv("NATS_URL"), nats.NoReconnect())
		})
		if first || has("subscribe-again") {
			t.subscribe(nc)
		}
		for !nc.IsClosed() {
			wait(tick)
		}
	}
}

func (t till) push() *nats.Subscription {
	js, consumer := must(t.nc.JetStream()), nats.Durable("clerk")
	if has("bind") {
		must(js.AddConsumer("ORDERS", &nats.ConsumerConfig{Durable: "clerk", DeliverSubject: "clerk",
			AckPolicy: nats.AckExplicitPolicy}))
		consumer = nats.Bind("ORDERS", "clerk")
	}
	return must(js.Subscribe("orders", func(m *nats.Msg) { t.work(string(m.Data)) }, consumer))
}

func (t till) consumer() jetstream.Consumer {
	config := jetstream.ConsumerConfig{Durable: "clerk", AckWait: ackWait}
	switch {
	case has("ephemeral"):
		config.Durable, config.DeliverPolicy = "", jetstream.DeliverNewPolicy
	case has("recreate"):
		_ = t.js.DeleteConsumer(context.Background(), "ORDERS", config.Durable) // there is none at the first start
		config.DeliverPolicy = jetstream.DeliverNewPolicy
	case has("long-ack-wait"):
		config.AckWait = 5 * ackWait
	}
	return retry(func(ctx context.Context) (jetstream.Consumer, error) {
		return t.js.CreateConsumer(ctx, "ORDERS", config)
	})
}

func (t till) pull() {
	size := 1
	if has("big-batch") {
		size = 100
	}
	for c, began := t.consumer(), false; ; {
		idle := true
		if batch, err := c.Fetch(size, jetstream.FetchMaxWait(timeout)); err == nil {
			for m := range batch.Messages() {
				idle, began = false, true
				dispatch(func() { t.handle(m) })
			}
		}
		switch {
		case !idle:
		case has("give-up") && began:
			return
		case has("create-again"):
			c = t.consumer()
		default:
			wait(tick)
		}
	}
}

func dispatch(work func()) {
	if has("concurrent") {
		go work()
	} else {
		work()
	}
}

func (t till) handle(m jetstream.Msg) {
	if has("ack-first") {
		_ = m.Ack()
		wait(tick / 2)
	}
	if has("in-progress") {
		defer time.AfterFunc(ackWait/2, func() { _ = m.InProgress() }).Stop()
	}
	t.work(string(m.Data()))
	_ = m.Ack()
}

func (t till) work(order string) {
	switch {
	case has("slow"):
		wait(3 * tick)
	case has("very-slow"):
		wait(ackWait + time.Second)
	}
	if has("rows") {
		insert(order)
		return
	}
	id, note := order, ""
	if has("random-bill-id") {
		id = rand.Text()
	}
	if has("dated-bills") {
		note = time.Now().String()
	}
	retry(func(ctx context.Context) (*jetstream.PubAck, error) {
		return t.js.Publish(ctx, "bills", []byte(`{"order": "`+order+`", "note": "`+note+`"}`), jetstream.WithMsgID(id))
	})
}

func insert(order string) {
	table := must(os.OpenFile("rows", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600))
	defer table.Close()
	if has("blind-insert") || !strings.Contains(string(must(os.ReadFile("rows"))), order) {
		must(table.WriteString(order + "\n"))
	}
}
