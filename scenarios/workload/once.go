package workload

import (
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/reports/history"
)

// The defaults of consume() in nats.js.
const (
	onceBatch     = 100
	onceRefillAt  = 75 // messages that are still on order
	onceExpires   = 30 * time.Second
	onceHeartbeat = 15 * time.Second
)

// onceQueue is a work queue whose clients ask once, where nats.go asks again. Like most official clients, its
// publishers take "no responders" for an error. Its workers treat statuses as consume() of nats.js does.
type onceQueue struct{ WorkQueue }

// Setup implements Workload.
func (w *onceQueue) Setup(ctx context.Context, e *Env) error {
	if err := w.WorkQueue.Setup(ctx, e); err != nil {
		return err
	}
	for _, c := range w.jobs.Members {
		c.noRetry = true
	}
	w.workers[0].read = w.work
	return nil
}

func (w *onceQueue) work(ctx context.Context, c *Client, _ int) {
	var acks sync.WaitGroup
	defer acks.Wait()
	for ctx.Err() == nil {
		asked := c.env.Recorder.Now() // no pull is earlier
		err := w.consume(ctx, c, func(m *nats.Msg) {
			d := history.Delivery{Client: c.Name, Node: c.nc.ConnectedServerName(), Kind: "pull", Target: w.Target,
				Key: m.Subject, Value: idOf(m.Data), At: c.env.Recorder.Now(), Asked: asked}
			if md, err := m.Metadata(); err == nil {
				d.Seq, d.Count = md.Sequence.Stream, md.NumDelivered
			}
			acks.Go(func() { c.answer(ctx, d, func(ctx context.Context) error { return m.AckSync(nats.Context(ctx)) }) })
		})
		c.env.Logger().Debug("pull", "client", c.Name, "err", err)
		c.pauseAfter(ctx, err)
	}
}

// consume lasts until the worker has a reason to begin anew: missed heartbeats, or a lost connection.
func (w *onceQueue) consume(ctx context.Context, c *Client, handle func(*nats.Msg)) error {
	ctx, release := c.whileConnected(ctx)
	defer release()
	if _, err := c.JS.Consumer(ctx, w.Target, Durable); err != nil {
		return err
	}
	inbox := make(chan *nats.Msg, 2*onceBatch) // with room for statuses
	sub, err := c.nc.ChanSubscribe(c.nc.NewInbox(), inbox)
	if err != nil {
		return err
	}
	defer func() { _ = sub.Unsubscribe() }() // it fails only on a closed connection
	return keepOrdering(ctx, inbox, handle, func(batch int) error {
		return c.nc.PublishRequest(c.api("CONSUMER.MSG.NEXT."+w.Target+"."+Durable), sub.Subject,
			fmt.Appendf(nil, `{"batch":%d,"expires":%d,"idle_heartbeat":%d}`, batch, onceExpires, onceHeartbeat))
	})
}

// keepOrdering counts the messages that are on order, and pulls when they are few. A status lowers the count only
// by its header. So after a bare "409 Leadership Change" it waits for messages that no server will send.
func keepOrdering(ctx context.Context, inbox <-chan *nats.Msg, handle func(*nats.Msg), pull func(int) error) error {
	const conflict = "409" // nats.js never pulls in answer to it
	for onOrder, status := 0, ""; ; {
		if onOrder <= onceRefillAt && status != conflict {
			if err := pull(onceBatch - max(onOrder, 0)); err != nil {
				return err
			}
			onOrder = onceBatch
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(2 * onceHeartbeat):
			return jetstream.ErrNoHeartbeat
		case m := <-inbox:
			if status = m.Header.Get("Status"); status == "" {
				onOrder--
				handle(m)
			} else if unserved, err := strconv.Atoi(m.Header.Get("Nats-Pending-Messages")); err == nil {
				onOrder -= unserved
			}
		}
	}
}
