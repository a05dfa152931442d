package main

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"log"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// This file has the services of the example shop, an application for the harness to test. The shop uses NATS correctly
// unless s.bug, from the environment variable SHOP_BUG, names a typical mistake. Each branch on s.bug makes one such
// mistake on purpose, to show how the harness reports it.

// checkout publishes up to four orders per second.
func (s *shop) checkout(ctx context.Context) {
	for sleep(ctx, time.Second/4) {
		id := rand.Text()[:8]
		order := fmt.Appendf(nil, `{"order": %q, "cents": 1999}`, id)
		_ = s.nc.Publish("views.page", []byte("checkout")) // a lost page view does no harm
		switch s.bug {
		case "publish-lost": // never looks at the ack
			_, _ = s.js.PublishAsync("orders.new", order, jetstream.WithMsgID(id))
		case "retry-without-id": // a retry after a lost ack stores the order twice
			s.store(ctx, "orders.new", order)
		default:
			s.store(ctx, "orders.new", order, jetstream.WithMsgID(id))
		}
	}
}

// store publishes until the stream has acknowledged the message.
func (s *shop) store(ctx context.Context, subject string, data []byte, opts ...jetstream.PublishOpt) bool {
	return retry(ctx, "publish to "+subject, func(ctx context.Context) error {
		_, err := s.js.Publish(ctx, subject, data, opts...)
		return err
	})
}

// billing writes an invoice for each order.
func (s *shop) billing(ctx context.Context, orders jetstream.Consumer) {
	for began := false; ctx.Err() == nil; {
		m, err := orders.Next(jetstream.FetchMaxWait(timeout))
		switch {
		case err == nil:
			began = true
			go s.bill(ctx, m)
		case s.bug == "stays-silent" && began: // gives up at the first error, such as a leader election
			log.Print("billing ends: ", err)
			return
		default:
			sleep(ctx, timeout/4)
		}
	}
}

// bill publishes an order's invoice and then acks the order. The invoice's message ID is derived from the order,
// so that the stream discards the duplicate if the order is redelivered.
func (s *shop) bill(ctx context.Context, m jetstream.Msg) {
	var order struct{ Order string }
	if json.Unmarshal(m.Data(), &order) != nil {
		_ = m.Term() // a malformed order can never be billed
		return
	}
	id := "invoice-" + order.Order
	switch s.bug {
	case "acked-without-work": // a crash before the invoice is stored loses the order
		_ = m.Ack()
	case "repeated-effect": // a redelivered order gets a second invoice
		id = rand.Text()
	case "ack-wait-exceeded": // the server redelivers the order meanwhile
		sleep(ctx, ackWait+time.Second)
	}
	if s.store(ctx, "invoices.new", fmt.Appendf(nil, `{"order": %q}`, order.Order), jetstream.WithMsgID(id)) {
		_ = m.Ack() // if the ack is lost, the order is redelivered
	}
}

// analytics counts page views.
func (s *shop) analytics(ctx context.Context) error {
	views := 0
	sub, err := s.nc.Subscribe("views.>", func(*nats.Msg) {
		if views++; views%100 == 0 {
			log.Print(views, " page views")
		}
		if s.bug == "slow-consumer" {
			sleep(ctx, time.Second)
		}
	})
	if err == nil && s.bug == "slow-consumer" {
		err = sub.SetPendingLimits(20, -1) // the default limit would take far too long to reach
	}
	return err
}
