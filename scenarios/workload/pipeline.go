package workload

import (
	"context"
	"sync"
)

// pipeline is publishers that call PublishAsync of nats.go, and go on without waiting for the ack.
type pipeline struct{ Streams }

// Run implements Workload. The operations of a client have their ids in the order of its calls.
func (w *pipeline) Run(ctx context.Context, e *Env) error {
	return w.Each(ctx, e, func(c *Client, i int) (skipped int) {
		var acks sync.WaitGroup
		defer acks.Wait()
		for n, due := 0, e.Pacer(w.Rate); due.Wait(ctx); n++ {
			sent := make(chan struct{})
			acks.Go(func() { w.publishAsync(ctx, c, w.subjects.at(i, n), c.value(n), sent) })
			<-sent
		}
		return 0
	})
}

// publishAsync closes sent when the call has returned, and then waits for the ack.
func (w *pipeline) publishAsync(ctx context.Context, c *Client, subject, id string, sent chan<- struct{}) {
	m, op := w.message(subject, id)
	c.Do(ctx, op, w.Timeout, func(ctx context.Context) error {
		future, err := c.JS.PublishMsgAsync(m)
		close(sent)
		if err != nil {
			return err
		}
		select {
		case ack := <-future.Ok():
			return c.stored(op, w.Target, ack)
		case err := <-future.Err():
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	})
}
