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

// nats.go hides some failover problems: it retries a publish that gets "no responders", and it pulls again after a
// "409 Leadership Change". Other client libraries do less. This file imitates such a client, so that a run shows
// how long a failover lasts for applications that are not written in Go.

// The defaults of consume() in nats.js.
const (
	jsBatch     = 100
	jsRefillAt  = 75 // pull again when no more than this many requested messages are outstanding
	jsExpires   = 30 * time.Second
	jsHeartbeat = 15 * time.Second
)

// noRetryQueue is a work queue whose clients do not have nats.go's retries. Like most official clients, its
// publishers treat "no responders" as an error. Its workers handle status messages as consume() in nats.js does.
type noRetryQueue struct{ WorkQueue }

// Setup implements Workload.
func (w *noRetryQueue) Setup(ctx context.Context, e *Env) error {
	if err := w.WorkQueue.Setup(ctx, e); err != nil {
		return err
	}
	for _, publisher := range w.jobs.Members {
		publisher.noRetry = true
	}
	// A plain work queue has one consumer. Make its clients read with the imitation of nats.js.
	w.workers[0].read = w.work
	return nil
}

// work receives and acks jobs until ctx ends.
func (w *noRetryQueue) work(ctx context.Context, c *Client, _ int) {
	var acks sync.WaitGroup
	defer acks.Wait()
	for ctx.Err() == nil {
		asked := c.env.Recorder.Now() // a lower bound for the time of every pull of this consume call
		err := w.consume(ctx, c, func(m *nats.Msg) {
			d := history.Delivery{Client: c.Name, Node: c.nc.ConnectedServerName(), Kind: "pull", Target: w.Target,
				Key: m.Subject, Value: idOf(m.Data), At: c.env.Recorder.Now(), Asked: asked}
			if md, err := m.Metadata(); err == nil {
				d.Seq, d.Count = md.Sequence.Stream, md.NumDelivered
			}
			// answer sends the ack, and then records the delivery with the ack's outcome in the run's history.
			acks.Go(func() { c.answer(ctx, d, func(ctx context.Context) error { return m.AckSync(nats.Context(ctx)) }) })
		})
		c.env.Logger().Debug("pull", "client", c.Name, "err", err)
		c.pauseAfter(ctx, err)
	}
}

// consume passes messages to handle until heartbeats are missed, the connection is lost or ctx ends.
func (w *noRetryQueue) consume(ctx context.Context, c *Client, handle func(*nats.Msg)) error {
	ctx, release := c.whileConnected(ctx)
	defer release()
	// Target is the stream's name. Pull only once the consumer answers an info request.
	if _, err := c.JS.Consumer(ctx, w.Target, Durable); err != nil {
		return err
	}
	inbox := make(chan *nats.Msg, 2*jsBatch) // with room for statuses
	sub, err := c.nc.ChanSubscribe(c.nc.NewInbox(), inbox)
	if err != nil {
		return err
	}
	defer func() { _ = sub.Unsubscribe() }() // it fails only on a closed connection
	return pullLoop(ctx, inbox, handle, func(batch int) error {
		return c.nc.PublishRequest(c.api("CONSUMER.MSG.NEXT."+w.Target+"."+Durable), sub.Subject,
			fmt.Appendf(nil, `{"batch":%d,"expires":%d,"idle_heartbeat":%d}`, batch, jsExpires, jsHeartbeat))
	})
}

// pullLoop is the pull logic of nats.js. It counts the messages that it has requested but not received, and pulls
// again when that count is low. A status message lowers the count only by its Nats-Pending-Messages header. After a
// "409 Leadership Change" without that header, the loop therefore waits for messages that no server will send,
// until it has missed two heartbeats.
func pullLoop(ctx context.Context, inbox <-chan *nats.Msg, handle func(*nats.Msg), pull func(int) error) error {
	const conflict = "409" // nats.js never pulls in response to this status
	for outstanding, status := 0, ""; ; {
		if outstanding <= jsRefillAt && status != conflict {
			if err := pull(jsBatch - max(outstanding, 0)); err != nil {
				return err
			}
			outstanding = jsBatch
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(2 * jsHeartbeat):
			return jetstream.ErrNoHeartbeat
		case m := <-inbox:
			status = m.Header.Get("Status")
			if status == "" {
				outstanding--
				handle(m)
			} else if unserved, err := strconv.Atoi(m.Header.Get("Nats-Pending-Messages")); err == nil {
				outstanding -= unserved
			}
		}
	}
}
