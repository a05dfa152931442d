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
	"github.com/unibus/unibus/scenarios/workload/pace"
)

// A stock client is nats.go with its defaults: their timeouts, retries, reconnects and heartbeats. The other
// clients are tuned to show how soon a cluster serves again.

// StockPrefix begins the names of the clients of [Everyday], but for its bystanders.
const StockPrefix = "app-"

const (
	stockTimeout = 5 * time.Second  // what package jetstream gives a call without a deadline
	stockJobs    = 4                // that a worker does at a time
	stockAckWait = 15 * time.Second // a worker needs some seconds for all that it has pulled
)

// stockAs returns an Env whose clients are stock clients of a user.
func (e *Env) stockAs(user Identity, prefix string) *Env {
	e = e.In(e.scope)
	e.Identity, e.stock, e.prefix = user, true, prefix
	return e
}

// dialStock keeps the order of the servers, so that each run spreads its clients alike. It ignores the addresses
// that nodes advertise: those of containers may be out of reach.
func (e *Env) dialStock(name string, servers []string, more ...nats.Option) (*nats.Conn, error) {
	options := []nats.Option{nats.Name(name), nats.Nkey(e.Identity.Public(), e.Identity.Sign), nats.DontRandomize(),
		nats.IgnoreDiscoveredServers()}
	if roots := authorities(e.Cluster, e.config()); roots != nil {
		options = append(options, nats.ClientTLSConfig(nil, roots))
	}
	return nats.Connect(strings.Join(servers, ","), append(options, more...)...)
}

func stockConsumer(name string) jetstream.ConsumerConfig {
	return jetstream.ConsumerConfig{Durable: name, AckWait: stockAckWait}
}

// consume is the pull of a stock client. It lasts until ctx ends, or nats.go gives up.
func (w *PullConsumer) consume(ctx context.Context, c *Client, handle func(m jetstream.Msg, asked int64)) error {
	cons, err := c.JS.Consumer(ctx, w.Target, w.durable())
	if err != nil {
		return err
	}
	asked := c.env.Recorder.Now() // no pull is earlier
	consuming, err := cons.Consume(func(m jetstream.Msg) { handle(m, asked) })
	if err != nil {
		return err
	}
	closed := consuming.Closed()
	defer context.AfterFunc(ctx, consuming.Stop)()
	<-closed
	return errors.New("the subscription has ended")
}

// watchStock watches until ctx ends. It begins again only if nats.go gives up.
func (w *Watcher) watchStock(ctx context.Context, c *Client, i int) {
	for ctx.Err() == nil {
		err := w.watchAll(ctx, c, i)
		c.env.Logger().Debug("watcher", "client", c.Name, "err", err)
		c.pauseAfter(ctx, err)
	}
}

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
		if entry == nil { // the present values are complete
			continue
		}
		c.env.Recorder.Delivery(history.Delivery{Client: c.Name, Node: c.nc.ConnectedServerName(), Kind: w.kind,
			Target: w.target, Key: entry.Key(), Value: string(entry.Value()), Seq: entry.Revision(), Asked: w.began[i]})
		w.received[i].Store(entry.Revision())
	}
	return errors.New("the watcher has ended")
}

// putStock uploads an object in chunks of the default size. It downloads an acknowledged one at once, so that no
// deletion hides its loss.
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
				return w.read(ctx, c, store, &get) // a replica that lags ends it early, with a wrong digest
			})
		})
	}
	return outcome
}
