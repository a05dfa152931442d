// Command compose takes orders over HTTP, and stores them in PostgreSQL by way of a stream. It has no
// code that is specific to chaos. SHOP_BUG enables one of these common bugs:
//
//	row-twice    the worker inserts a row for each delivery
//	ack-first    the worker acknowledges before it inserts
//	ack-anyway   the worker acknowledges although its insert has failed
//	hide-errors  the API accepts an order whose publish has failed
//
// With SHOP_PASSWORD an order requires the token that POST /login returns.
package main

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"os"
	"time"

	_ "github.com/lib/pq"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	natsURL     = "nats://nats:4222"
	databaseURL = "postgres://postgres@db/postgres?sslmode=disable"
)

var (
	bug      = os.Getenv("SHOP_BUG")
	password = os.Getenv("SHOP_PASSWORD")
	token    = fmt.Sprintf("%x", sha256.Sum256([]byte(password))) // a session token that survives restarts
)

type shop struct {
	js jetstream.JetStream
	db *sql.DB
}

func main() {
	if err := run(context.Background(), os.Args[len(os.Args)-1]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, role string) error {
	nc, err := nats.Connect(natsURL, nats.MaxReconnects(-1), nats.RetryOnFailedConnect(true))
	if err != nil {
		return err
	}
	var s shop
	if s.js, err = jetstream.New(nc); err != nil {
		return err
	}
	if s.db, err = sql.Open("postgres", databaseURL); err != nil {
		return err
	}
	switch role {
	case "migrate":
		return s.migrate(ctx)
	case "worker":
		return s.work(ctx)
	case "api":
		http.HandleFunc("POST /login", login)
		http.HandleFunc("POST /orders", s.order)
		return http.ListenAndServe(":8080", nil)
	}
	return errors.New("usage: orders migrate|worker|api")
}

func (s shop) migrate(ctx context.Context) error {
	// Both columns hold the order's ID. Only "once" is unique, so the bug row-twice, which leaves it NULL, can insert
	// duplicates into the same table.
	if _, err := s.db.ExecContext(ctx, "create table if not exists orders (id uuid, once uuid unique)"); err != nil {
		return err
	}
	stream, err := s.js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.new"}})
	if err != nil {
		return err
	}
	_, err = stream.CreateOrUpdateConsumer(ctx, jetstream.ConsumerConfig{Durable: "worker", AckWait: 10 * time.Second})
	return err
}

func login(w http.ResponseWriter, r *http.Request) {
	var user struct{ Password string }
	if err := json.NewDecoder(r.Body).Decode(&user); err != nil || user.Password != password {
		http.Error(w, "wrong password", http.StatusUnauthorized)
		return
	}
	log.Print("issued the token ", token) // deliberately careless: applications often log secrets
	_, _ = fmt.Fprintf(w, `{"token": %q}`, token)
}

func (s shop) order(w http.ResponseWriter, r *http.Request) {
	if password != "" && r.Header.Get("Authorization") != "Bearer "+token {
		http.Error(w, "log in first", http.StatusUnauthorized)
		return
	}
	var order struct{ ID string }
	if err := json.NewDecoder(r.Body).Decode(&order); err != nil || order.ID == "" {
		http.Error(w, "an order needs an id", http.StatusBadRequest)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), 2*time.Second)
	defer cancel()
	_, err := s.js.Publish(ctx, "orders.new", []byte(order.ID), jetstream.WithMsgID(order.ID))
	if err != nil && bug != "hide-errors" {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	}
}

func (s shop) work(ctx context.Context) error {
	consumer, err := s.js.Consumer(ctx, "ORDERS", "worker")
	if err != nil {
		return err
	}
	consuming, err := consumer.Consume(func(m jetstream.Msg) {
		if err := s.store(ctx, m); err != nil {
			log.Print(err) // an unacknowledged message is redelivered
		}
	})
	if err != nil {
		return err
	}
	<-consuming.Closed()
	return errors.New("the consumer has ended")
}

// store inserts the order and then acks it. The unique column makes the insert idempotent under redelivery.
func (s shop) store(ctx context.Context, m jetstream.Msg) error {
	insert := "insert into orders values ($1, $1) on conflict do nothing"
	switch bug {
	case "row-twice":
		insert = "insert into orders values ($1)"
	case "ack-first":
		if err := m.DoubleAck(ctx); err != nil {
			return err
		}
	}
	_, err := s.db.ExecContext(ctx, insert, string(m.Data()))
	if err != nil && bug != "ack-anyway" || bug == "ack-first" {
		return err
	}
	return m.Ack()
}
