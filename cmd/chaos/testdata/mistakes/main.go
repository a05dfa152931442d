// Command mistakes is a small, correct application into which MISTAKE plants one typical mistake:
//
//	POST /orders -> api -> ORDERS -> worker -> INVOICES -> biller -> the table bookings
//
// The worker and the biller recognize a redelivery by its stream sequence, and not by the order's ID. So a message
// that a stream stores twice is booked twice, and no later stage hides the mistake of an earlier one.
package main

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"log"
	"net/http"
	"os"
	"strconv"
	"time"

	_ "github.com/lib/pq"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

var mistake = os.Getenv("MISTAKE")

type shop struct {
	js jetstream.JetStream
	db *sql.DB

	booked map[uint64]bool // only for the mistake deduplicates-in-memory
}

func main() {
	if err := run(context.Background(), os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, role string) error {
	maxReconnects := -1
	if mistake == "gives-up-reconnecting" && role == "api" {
		maxReconnects = 2
	}
	nc, err := nats.Connect("nats://nats:4222", nats.MaxReconnects(maxReconnects), nats.RetryOnFailedConnect(true))
	if err != nil {
		return err
	}
	s := shop{booked: map[uint64]bool{}}
	if s.js, err = jetstream.New(nc); err != nil {
		return err
	}
	if s.db, err = sql.Open("postgres", "postgres://postgres@db/postgres?sslmode=disable"); err != nil {
		return err
	}
	switch role {
	case "migrate":
		return s.migrate(ctx)
	case "worker":
		return s.consume(ctx, "ORDERS", s.invoice)
	case "biller":
		return s.consume(ctx, "INVOICES", s.book)
	}
	http.HandleFunc("POST /orders/{id}", s.order)
	return http.ListenAndServe(":8080", nil)
}

func (s shop) migrate(ctx context.Context) error {
	_, err := s.db.ExecContext(ctx, `create table if not exists orders (seq bigint primary key, id uuid);
		create table if not exists bookings (seq bigint unique, id uuid)`)
	if err != nil {
		return err
	}
	for name, subject := range map[string]string{"ORDERS": "orders", "INVOICES": "invoices"} {
		stream, err := s.js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: []string{subject}})
		if err != nil {
			return err
		}
		_, err = stream.CreateOrUpdateConsumer(ctx, jetstream.ConsumerConfig{Durable: "shop", AckWait: 10 * time.Second})
		if err != nil {
			return err
		}
	}
	return nil
}

// publish makes one attempt. An empty id sends no Nats-Msg-Id.
func (s shop) publish(subject string, order []byte, id string) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_, err := s.js.Publish(ctx, subject, order, jetstream.WithMsgID(id))
	return err
}

func (s shop) order(w http.ResponseWriter, r *http.Request) {
	order := r.PathValue("id")
	attempt := func() error {
		id := order
		switch mistake {
		case "retries-without-id":
			id = ""
		case "retries-with-new-id":
			id = rand.Text()
		}
		return s.publish("orders", []byte(order), id)
	}
	switch mistake {
	case "ignores-publish-error":
		_ = attempt()
		return
	case "answers-before-publishing":
		go func() {
			time.Sleep(100 * time.Millisecond) // a queue in memory
			for attempt() != nil {
				time.Sleep(time.Second)
			}
		}()
		return
	}
	if attempt() != nil && attempt() != nil {
		http.Error(w, "try again", http.StatusServiceUnavailable)
	}
}

// A handler does the work for one message, which is acked unless the handler fails.
type handler func(ctx context.Context, m jetstream.Msg, meta *jetstream.MsgMetadata) error

func (s shop) consume(ctx context.Context, stream string, handle handler) error {
	consumer, err := s.js.Consumer(ctx, stream, "shop")
	if err != nil {
		return err
	}
	consuming, err := consumer.Consume(func(m jetstream.Msg) {
		meta, err := m.Metadata()
		if err == nil {
			err = handle(ctx, m, meta)
		}
		if err != nil {
			log.Print(err)
			return
		}
		_ = m.Ack() // a lost ack only causes a redelivery
	})
	if err != nil {
		return err
	}
	<-consuming.Closed()
	return errors.New("the consumer has ended")
}

// invoice stores an order and publishes its invoice. A redelivery publishes again, which makes an outbox unnecessary.
func (s shop) invoice(ctx context.Context, m jetstream.Msg, meta *jetstream.MsgMetadata) error {
	seq := meta.Sequence.Stream
	result, err := s.db.ExecContext(ctx, "insert into orders values ($1, $2) on conflict do nothing", seq,
		string(m.Data()))
	if err != nil {
		return err
	}
	inserted, err := result.RowsAffected()
	if err != nil {
		return err
	}
	id := strconv.FormatUint(seq, 10)
	switch mistake {
	case "publishes-without-outbox": // it retries for as long as it lives, but only for a new row
		for inserted > 0 && s.publish("invoices", m.Data(), id) != nil {
			time.Sleep(100 * time.Millisecond)
		}
		return nil
	case "result-without-id":
		id = ""
	case "acks-after-failed-publish":
		_ = s.publish("invoices", m.Data(), id)
		return nil
	}
	return s.publish("invoices", m.Data(), id)
}

func (s shop) book(ctx context.Context, m jetstream.Msg, meta *jetstream.MsgMetadata) error {
	seq := meta.Sequence.Stream
	insert := func(unique sql.Null[uint64]) error {
		_, err := s.db.ExecContext(ctx, "insert into bookings values ($1, $2) on conflict do nothing", unique,
			string(m.Data()))
		return err
	}
	once, everyTime := sql.Null[uint64]{V: seq, Valid: true}, sql.Null[uint64]{}
	switch mistake {
	case "acks-before-commit":
		for m.DoubleAck(ctx) != nil || insert(once) != nil {
			time.Sleep(100 * time.Millisecond)
		}
		return nil
	case "acks-after-failed-write":
		_ = insert(once)
		return nil
	case "is-not-idempotent":
		return insert(everyTime)
	case "deduplicates-in-memory":
		if s.booked[seq] {
			return nil
		}
		err := insert(everyTime)
		s.booked[seq] = err == nil
		return err
	case "skips-redeliveries":
		for meta.NumDelivered == 1 && insert(once) != nil {
			time.Sleep(100 * time.Millisecond)
		}
		return nil
	}
	return insert(once)
}
