package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func (t till) takeOrders() {
	must(t.nc.QueueSubscribe("till", "tills", func(m *nats.Msg) { go t.answer(m) }))
	switch {
	case has("own-orders"):
		go t.inventOrders()
	case has("outbox"):
		must(0, os.MkdirAll("outbox", 0o700))
		go t.relay()
	}
}

func (t till) inventOrders() {
	for range time.Tick(tick) {
		_ = t.store(rand.Text()) // the test sees no caller
	}
}

func (t till) answer(m *nats.Msg) {
	var err error
	switch order := string(m.Data); {
	case has("outbox"):
		err = os.WriteFile("outbox/"+order, nil, 0o600)
	case has("answer-first"):
		time.AfterFunc(3*tick, func() { _ = t.store(order) })
	default:
		err = t.store(order)
	}
	reply := nats.NewMsg(m.Reply)
	if err != nil {
		reply.Header.Set("Nats-Service-Error-Code", "503")
	}
	_ = m.RespondMsg(reply)
}

func (t till) relay() {
	for range time.Tick(tick) {
		for _, row := range must(os.ReadDir("outbox")) {
			if has("remove-first") {
				_ = os.Remove("outbox/" + row.Name())
			}
			if t.store(row.Name()) == nil {
				_ = os.Remove("outbox/" + row.Name())
			}
		}
	}
}

var counter atomic.Int64

func (t till) store(order string) (err error) {
	id := order
	if has("counter-id") {
		id = fmt.Sprint(counter.Add(1))
	}
	attempt := func(ctx context.Context) (*jetstream.PubAck, error) {
		switch {
		case has("no-id"):
			id = ""
		case has("new-id"):
			id = rand.Text()
		}
		return t.js.Publish(ctx, "orders", []byte(order), jetstream.WithMsgID(id))
	}
	switch {
	case has("core-publish"):
		err = t.nc.Publish("orders", []byte(order))
	case has("no-timeout"):
		ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
		defer cancel()
		_, err = attempt(ctx)
	case has("no-retry"):
		_, err = attempt(context.Background())
	case has("exit-on-publish"):
		must(attempt(context.Background()))
	default:
		retry(attempt)
	}
	return err
}
