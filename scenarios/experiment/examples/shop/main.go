// Shop is an ordinary NATS application. It has no code that is specific to chaos.
//
//	checkout ── orders.new ──> ORDERS ──> billing ── invoices.new ──> INVOICES
//	    └────── views.page ──> analytics
//
// It is correct unless SHOP_BUG names one of the bugs below.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

var bugs = []string{
	"retry-without-id", "retry-after-window", "publish-lost", "acked-without-work", "repeated-effect",
	"ack-wait-exceeded", "never-reconnected", "one-server", "stays-silent", "slow-consumer",
}

const (
	timeout = 2 * time.Second // for one request
	ackWait = 5 * time.Second
)

type shop struct {
	bug string
	nc  *nats.Conn
	js  jetstream.JetStream
}

func main() {
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	s := &shop{bug: os.Getenv("SHOP_BUG")}
	if s.bug != "" && !slices.Contains(bugs, s.bug) {
		return fmt.Errorf("SHOP_BUG must be one of %s", strings.Join(bugs, ", "))
	}
	if err := s.connect(os.Getenv("NATS_URL")); err != nil {
		return err
	}
	defer s.nc.Close()
	if err := s.analytics(ctx); err != nil {
		return err
	}
	var orders jetstream.Consumer
	if !retry(ctx, "set up", func(ctx context.Context) (err error) { orders, err = s.setUp(ctx); return err }) {
		return nil
	}
	log.Print("the shop is open")
	var wg sync.WaitGroup
	wg.Go(func() { s.checkout(ctx) })
	wg.Go(func() { s.billing(ctx, orders) })
	wg.Wait()
	return nil
}

func (s *shop) connect(url string) (err error) {
	opts := []nats.Option{
		nats.Name("shop"), nats.MaxReconnects(-1), nats.RetryOnFailedConnect(true), nats.PingInterval(timeout),
		nats.DisconnectErrHandler(func(_ *nats.Conn, err error) { log.Print("disconnected: ", err) }),
		nats.ReconnectHandler(func(nc *nats.Conn) { log.Print("connected to ", nc.ConnectedServerName()) }),
	}
	switch s.bug {
	case "never-reconnected":
		opts = append(opts, nats.MaxReconnects(3))
	case "one-server":
		url, _, _ = strings.Cut(url, ",")
		opts = append(opts, nats.IgnoreDiscoveredServers())
	}
	if s.nc, err = nats.Connect(url, opts...); err == nil {
		s.js, err = jetstream.New(s.nc)
	}
	return err
}

func (s *shop) setUp(ctx context.Context) (jetstream.Consumer, error) {
	for _, name := range []string{"ORDERS", "INVOICES"} {
		config := jetstream.StreamConfig{Name: name, Subjects: []string{strings.ToLower(name) + ".>"}, Replicas: 3,
			Duplicates: time.Hour}
		if s.bug == "retry-after-window" {
			config.Duplicates = timeout / 2
		}
		if _, err := s.js.CreateStream(ctx, config); err != nil {
			return nil, err
		}
	}
	return s.js.CreateConsumer(ctx, "ORDERS", jetstream.ConsumerConfig{Durable: "billing", AckWait: ackWait})
}

// retry calls attempt, each time with a timeout, until it succeeds or ctx ends. It reports whether it succeeded.
func retry(ctx context.Context, what string, attempt func(context.Context) error) bool {
	for ; ctx.Err() == nil; sleep(ctx, timeout/4) {
		attemptCtx, cancel := context.WithTimeout(ctx, timeout)
		err := attempt(attemptCtx)
		if cancel(); err == nil {
			return true
		}
		log.Printf("%s: %v", what, err)
	}
	return false
}

// sleep waits for d. It returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
