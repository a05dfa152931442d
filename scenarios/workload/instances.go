package workload

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
)

// This file has the workload that checks that an application can start during a fault. Each start is recorded as one
// operation in the run's history, which is checked afterwards. Its clients are "stock" clients, which keep nats.go's
// default settings.

// startRate is the number of instances that start per second on each node.
const startRate = 0.5

// instances simulates application instances that start over and over. As applications commonly do at startup, each
// instance declares a stream and a consumer that already exist with the same configuration, and then lists the keys
// of a bucket.
type instances struct {
	stream jetstream.StreamConfig
	bucket string
	admin  Identity // declares the stream, which membershipd does not allow an application's role to do
	Group           // the administrator's clients, one for each node
}

func (w *instances) Name() string { return "instances that declare " + w.stream.Name }

func (w *instances) Setup(ctx context.Context, e *Env) error {
	return w.Connect(ctx, e.withStockClients(w.admin, StockPrefix), "instance", len(e.Nodes()))
}

func (w *instances) Run(ctx context.Context, e *Env) error {
	return w.Each(ctx, e, func(c *Client, i int) int {
		// Closed loop: the next instance starts only when the previous one has finished.
		return pace.Closed(ctx, e.Pacer(startRate), func(int) {
			op := history.Op{Kind: history.Make, Target: w.stream.Name, Key: Durable} // Key is the consumer's name
			c.Do(ctx, &op, stockTimeout, func(ctx context.Context) error {
				ctx = context.WithoutCancel(ctx) // without a deadline, each request gets nats.go's default timeout
				if _, err := c.JS.CreateOrUpdateStream(ctx, w.stream); err != nil {
					return err
				}
				// Like a new process, the instance opens its own connection, as the application's user.
				nc, err := e.dialStock(c.Name, e.serverURLs(i), nats.ErrorHandler(c.nc.ErrorHandler()))
				if err != nil {
					return err
				}
				defer nc.Close()
				return w.start(ctx, nc)
			})
		})
	})
}

// start runs the part of an instance's startup that uses the application's own connection.
func (w *instances) start(ctx context.Context, nc *nats.Conn) error {
	js, err := jetstream.New(nc)
	if err != nil {
		return err
	}
	if _, err := js.CreateOrUpdateConsumer(ctx, w.stream.Name, stockConsumer(Durable)); err != nil {
		return err
	}
	bucket, err := js.KeyValue(ctx, w.bucket)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, stockTimeout)
	defer cancel()
	if _, err := bucket.Keys(ctx); err != nil && !errors.Is(err, jetstream.ErrNoKeysFound) {
		return err
	}
	return ctx.Err() // on a timeout, Keys returns a partial list rather than an error
}
