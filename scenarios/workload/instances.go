package workload

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/workload/pace"
)

// startRate is how many instances start in a second, at each node.
const startRate = 0.5

// instances starts an application again and again. Each start declares a stream and its consumer, which exist
// and do not change, and reads the keys of a bucket.
type instances struct {
	stream jetstream.StreamConfig
	bucket string
	admin  Identity // declares the stream: no role of membershipd may
	Group
}

func (w *instances) Name() string { return "instances that declare " + w.stream.Name }

func (w *instances) Setup(ctx context.Context, e *Env) error {
	return w.Connect(ctx, e.stockAs(w.admin, StockPrefix), "instance", len(e.Nodes()))
}

func (w *instances) Run(ctx context.Context, e *Env) error {
	return w.Each(ctx, e, func(c *Client, i int) int {
		return pace.Closed(ctx, e.Pacer(startRate), func(int) {
			op := history.Op{Kind: history.Make, Target: w.stream.Name, Key: Durable}
			c.Do(ctx, &op, stockTimeout, func(ctx context.Context) error {
				ctx = context.WithoutCancel(ctx) // each request has the timeout of nats.go
				if _, err := c.JS.CreateOrUpdateStream(ctx, w.stream); err != nil {
					return err
				}
				nc, err := e.dialStock(c.Name, e.servers(i), nats.ErrorHandler(c.nc.ErrorHandler()))
				if err != nil {
					return err
				}
				defer nc.Close()
				return w.start(ctx, nc)
			})
		})
	})
}

// start is what an instance does with its own connection.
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
	return ctx.Err() // Keys returns what it has when the time is over
}
