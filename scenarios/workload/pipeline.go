package workload

import (
	"context"
	"sync"
)

// pipeline is a workload whose publishers use nats.go's asynchronous publish, and send the next message without
// waiting for the previous ack. The embedded Streams supplies the clients, the subjects and the final read-back.
type pipeline struct{ Streams }

// Run implements Workload. A client starts a publish only after its previous call has returned, so the IDs of its
// operations are in the order in which the messages were sent.
func (w *pipeline) Run(ctx context.Context, e *Env) error {
	return w.Each(ctx, e, func(c *Client, clientIndex int) (skipped int) {
		var acks sync.WaitGroup
		defer acks.Wait()
		for n, pacer := 0, e.Pacer(w.Rate); pacer.Wait(ctx); n++ {
			sent := make(chan struct{})
			// Each publish waits for its ack in a goroutine.
			acks.Go(func() { w.publishAsync(ctx, c, w.subjects.at(clientIndex, n), c.uniqueID(n), sent) })
			<-sent
		}
		return 0 // no publish is skipped
	})
}

// publishAsync performs one asynchronous publish, and records it in the run's history for the checkers. It closes sent
// as soon as PublishMsgAsync has returned, and then waits for the ack.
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
			return c.applyAck(op, w.Target, ack)
		case err := <-future.Err():
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	})
}
