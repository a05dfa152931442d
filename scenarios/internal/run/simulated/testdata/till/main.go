// Till is the application on which fixes_test.go tries each fix. It is correct without arguments. Each argument is
// a habit, good or bad.
//
//	request ──> till ── orders ──> ORDERS ──> clerk ── bills ──> BILLS
//	                                            └──> a line in the file "rows", with the habit "rows"
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	timeout = 2 * time.Second
	tick    = time.Second / 2
)

func has(habit string) bool { return slices.Contains(os.Args[1:], habit) }

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func wait(d time.Duration) { <-time.After(d) }

type till struct {
	nc *nats.Conn
	js jetstream.JetStream
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	switch {
	case has("slow-start"):
		wait(10 * time.Second)
	case has("ends-often"):
		time.AfterFunc(20*time.Second, func() { log.Fatal("time for a new process") })
	case has("bad-claim"):
		fmt.Println(`{"claim": "it adds up", "ok": "perhaps"}`)
	case has("claim"):
		fmt.Println(`{"claim": "it adds up", "ok": true}`)
	}
	t := connect()
	t.takeOrders()
	t.read(ctx)
}

func connect() till {
	url := os.Getenv("NATS_URL")
	opts := []nats.Option{nats.MaxReconnects(-1), nats.RetryOnFailedConnect(true)}
	switch {
	case has("fixed-url"):
		url = "nats://127.0.0.1:1"
	case has("one-server"):
		url, _, _ = strings.Cut(url, ",")
		opts = append(opts, nats.IgnoreDiscoveredServers())
	case has("few-reconnects"):
		opts = append(opts, nats.MaxReconnects(2))
	}
	if has("exit-on-close") {
		opts = append(opts, nats.ClosedHandler(func(*nats.Conn) { log.Fatal("the connection is closed") }))
	}
	nc := must(nats.Connect(url, opts...))
	return till{nc, must(jetstream.New(nc))}
}

func retry[T any](attempt func(context.Context) (T, error)) T {
	for ; ; wait(tick) {
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		v, err := attempt(ctx)
		if cancel(); err == nil {
			return v
		}
	}
}
