package workload

import (
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/base/await"
)

// Subjects of core NATS clients.
const (
	EventSubject   = "events"
	RequestSubject = "echo"
)

const lateWait = time.Second // for core messages that are still under way when the run ends

// listeners are clients with a subscription. They go on a little longer than those who publish.
type listeners struct{ Group }

// subscribe connects the clients and waits until the servers know their subscriptions. A
// disconnected client subscribes when it connects.
func (g *Group) subscribe(ctx context.Context, e *Env, label string, n int,
	f func(c *Client) (*nats.Subscription, error)) error {
	if err := g.Connect(ctx, e, label, n); err != nil {
		return err
	}
	for _, c := range g.Members {
		if _, err := f(c); err != nil {
			return fmt.Errorf("subscribe %s: %w", c.Name, err)
		}
		ctx, cancel := context.WithTimeout(ctx, APITimeout)
		if err := c.nc.FlushWithContext(ctx); err != nil {
			e.Logger().Info("subscription is not confirmed yet", "client", c.Name, "err", err)
		}
		cancel()
	}
	return nil
}

// Run implements Workload.
func (w *listeners) Run(ctx context.Context, _ *Env) error {
	<-ctx.Done()
	await.Sleep(context.WithoutCancel(ctx), lateWait)
	return nil
}

// Subscribers receive core NATS messages on EventSubject. Those that are published while a
// subscriber is disconnected never reach it.
type Subscribers struct {
	Clients int
	listeners
}

var _ Workload = (*Subscribers)(nil)

// Name implements Workload.
func (w *Subscribers) Name() string { return "core subscribers" }

// Setup implements Workload.
func (w *Subscribers) Setup(ctx context.Context, e *Env) error {
	return w.subscribe(ctx, e, "sub", w.Clients, (*Client).receiveEvents)
}

func (c *Client) receiveEvents() (*nats.Subscription, error) {
	return c.nc.Subscribe(EventSubject, func(m *nats.Msg) {
		c.env.Recorder.Delivery(history.Delivery{Client: c.Name, Node: c.nc.ConnectedServerName(), Kind: "core",
			Target: EventSubject, Key: m.Subject, Value: idOf(m.Data)})
	})
}

// Senders publish core NATS messages to EventSubject. OK means that the client's server has
// received the message.
type Senders struct {
	Clients int
	Rate    float64 // messages a second and client, open loop
	Echo    bool    // they also subscribe
	Group
}

var _ Workload = (*Senders)(nil)

// Name implements Workload.
func (w *Senders) Name() string { return "core publishers" }

// Setup implements Workload.
func (w *Senders) Setup(ctx context.Context, e *Env) error {
	if w.Echo {
		return w.subscribe(ctx, e, "send", w.Clients, (*Client).receiveEvents)
	}
	return w.Connect(ctx, e, "send", w.Clients)
}

// Run implements Workload.
func (w *Senders) Run(ctx context.Context, e *Env) error {
	return w.runOpenLoop(ctx, e, w.Rate, func(c *Client, _, n int) {
		op := history.Op{Kind: history.Send, Target: EventSubject, Key: EventSubject, Value: c.uniqueID(n)}
		c.Do(ctx, &op, opTimeout, func(ctx context.Context) error { return c.send(ctx, EventSubject, []byte(op.Value)) })
	})
}

// send publishes a message and waits for a PONG. That proves something only if it came over the
// same connection.
func (c *Client) send(ctx context.Context, subject string, data []byte) error {
	before := c.nc.Stats().Reconnects
	if err := c.nc.Publish(subject, data); err != nil {
		return err
	}
	err := c.nc.FlushWithContext(ctx)
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err != nil, c.nc.Stats().Reconnects != before:
		return errDisconnected // whatever the error is: the message may have gone out
	}
	return nil
}

// Responders echo requests on RequestSubject, in one queue group.
type Responders struct {
	Clients int
	listeners
}

var _ Workload = (*Responders)(nil)

// Name implements Workload.
func (w *Responders) Name() string { return "responders" }

// Setup implements Workload.
func (w *Responders) Setup(ctx context.Context, e *Env) error {
	return w.subscribe(ctx, e, "resp", w.Clients, func(c *Client) (*nats.Subscription, error) {
		return c.nc.QueueSubscribe(RequestSubject, "responders", func(m *nats.Msg) {
			if err := m.Respond(m.Data); err != nil {
				e.Logger().Debug("respond", "client", c.Name, "err", err)
			}
		})
	})
}

// Requesters send requests to [Responders]. OK means that the echo came back.
type Requesters struct {
	Clients int
	Rate    float64       // requests a second and client, open loop
	Timeout time.Duration // of one request
	Group
}

var _ Workload = (*Requesters)(nil)

// Name implements Workload.
func (w *Requesters) Name() string { return "requesters" }

// Setup implements Workload.
func (w *Requesters) Setup(ctx context.Context, e *Env) error {
	return w.Connect(ctx, e, "req", w.Clients)
}

// Run implements Workload.
func (w *Requesters) Run(ctx context.Context, e *Env) error {
	return w.runOpenLoop(ctx, e, w.Rate, func(c *Client, _, n int) {
		op := history.Op{Kind: history.Request, Target: RequestSubject, Key: RequestSubject, Value: c.uniqueID(n)}
		c.Do(ctx, &op, w.Timeout, func(ctx context.Context) error {
			m, err := c.nc.RequestWithContext(ctx, RequestSubject, []byte(op.Value))
			if err == nil && string(m.Data) != op.Value {
				err = fmt.Errorf("%w: another request's echo", ErrBadAnswer)
			}
			return err
		})
	})
}
