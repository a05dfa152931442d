package workload

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
)

// A stock client uses nats.go with its default timeouts, retries, reconnect delays and heartbeats, and so shows
// what a typical application experiences. All other test clients are tuned for fast failover, and show how soon the
// cluster itself is available again. This file has the code paths in which stock clients differ.
//
// An Env gives a workload the cluster and its credentials. c.Do runs one operation and records it in the run's
// history, which the checkers examine afterwards. A history.Delivery records a received message; its Asked field
// is when the client requested it.

// StockPrefix is the name prefix of the clients of [Everyday], except for the clients of its Tasks and Events.
const StockPrefix = "app-"

const (
	stockTimeout = 5 * time.Second  // package jetstream's timeout for a call without a deadline
	stockJobs    = 4                // jobs that a worker processes concurrently
	stockAckWait = 15 * time.Second // a worker needs several seconds to process a whole batch
)

// withStockClients returns an Env whose clients are stock clients that authenticate as user and have names starting
// with prefix.
func (e *Env) withStockClients(user Identity, prefix string) *Env {
	e = e.In(e.scope)
	e.Identity = user
	e.stock = true
	e.prefix = prefix
	return e
}

// dialStock connects a stock client, with two changes to the defaults. It tries the servers in order, so that every
// run distributes its clients in the same way. It ignores the addresses that nodes advertise, because a container's
// address may be unreachable from the host.
func (e *Env) dialStock(name string, servers []string, more ...nats.Option) (*nats.Conn, error) {
	options := []nats.Option{nats.Name(name), nats.Nkey(e.Identity.Public(), e.Identity.Sign), nats.DontRandomize(),
		nats.IgnoreDiscoveredServers()}
	if roots := authorities(e.Cluster, e.userConfig()); roots != nil {
		options = append(options, nats.ClientTLSConfig(nil, roots))
	}
	return nats.Connect(strings.Join(servers, ","), append(options, more...)...)
}

func stockConsumer(name string) jetstream.ConsumerConfig {
	return jetstream.ConsumerConfig{Durable: name, AckWait: stockAckWait}
}

// consume receives messages for a stock client with nats.go's Consume, until ctx ends or nats.go gives up.
func (w *PullConsumer) consume(ctx context.Context, c *Client, handle func(m jetstream.Msg, asked int64)) error {
	cons, err := c.JS.Consumer(ctx, w.Target, w.durable())
	if err != nil {
		return err
	}
	asked := c.env.Recorder.Now() // a lower bound for the time of every pull that Consume sends
	consuming, err := cons.Consume(func(m jetstream.Msg) { handle(m, asked) })
	if err != nil {
		return err
	}
	closed := consuming.Closed()
	defer context.AfterFunc(ctx, consuming.Stop)()
	<-closed
	return errors.New("the subscription has ended")
}

// watchStock watches the bucket until ctx ends. It creates a new watcher only when nats.go gives up on the current
// one.
func (w *Watcher) watchStock(ctx context.Context, c *Client, i int) {
	for ctx.Err() == nil {
		err := w.watchAll(ctx, c, i)
		c.env.Logger().Debug("watcher", "client", c.Name, "err", err)
		c.pauseAfter(ctx, err)
	}
}

// watchAll records the updates of one watcher, resuming after the last revision that the i-th client received.
func (w *Watcher) watchAll(ctx context.Context, c *Client, i int) error {
	bucket, err := c.JS.KeyValue(ctx, w.target)
	if err != nil {
		return fmt.Errorf("open: %w", err)
	}
	var options []jetstream.WatchOpt
	if last := w.received[i].Load(); last > 0 {
		options = append(options, jetstream.ResumeFromRevision(last+1))
	}
	watcher, err := bucket.WatchAll(ctx, options...)
	if err != nil {
		return fmt.Errorf("watch: %w", err)
	}
	if len(options) == 0 {
		w.began[i] = c.env.Recorder.Now()
	}
	for entry := range watcher.Updates() {
		if entry == nil { // marks the end of the initial values
			continue
		}
		c.env.Recorder.Delivery(history.Delivery{Client: c.Name, Node: c.nc.ConnectedServerName(), Kind: w.kind,
			Target: w.target, Key: entry.Key(), Value: string(entry.Value()), Seq: entry.Revision(), Asked: w.began[i]})
		w.received[i].Store(entry.Revision())
	}
	return errors.New("the watcher has ended")
}

// putStock uploads an object with the default chunk size. If the upload is acknowledged, putStock downloads the
// object immediately, so that a later deletion cannot hide its loss.
func (w *Files) putStock(ctx context.Context, c *Client, store jetstream.ObjectStore, op *history.Op) history.Outcome {
	outcome := c.Do(ctx, op, 2*stockTimeout, func(ctx context.Context) error {
		meta := jetstream.ObjectMeta{Name: op.Key, Description: op.Value}
		_, err := store.Put(ctx, meta, strings.NewReader(string(payload(op.Value, w.Bytes))))
		return err
	})
	if outcome == history.OK {
		get := history.Op{Kind: history.Get, Target: w.Target, Key: op.Key}
		c.Do(ctx, &get, 2*stockTimeout, func(ctx context.Context) error {
			return pace.Until(ctx, stockTimeout, inspectEvery, func(ctx context.Context) error {
				return w.read(ctx, c, store, &get) // retried: a lagging replica ends the download early, with a wrong digest
			})
		})
	}
	return outcome
}
