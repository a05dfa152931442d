package generate

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/scenarios/internal/plan/script"
)

// deliveryPatience is how long an actor waits for the confirmation of an ack, or beyond the expiry
// of a pull. It is short, so that a consumer without a leader holds up no actor for long.
const deliveryPatience = 500 * time.Millisecond

type pullRequest struct {
	Batch         int           `json:"batch"`
	Expires       time.Duration `json:"expires,omitempty"`
	NoWait        bool          `json:"no_wait,omitempty"`
	MaxBytes      int           `json:"max_bytes,omitempty"`
	Heartbeat     time.Duration `json:"idle_heartbeat,omitempty"`
	Group         string        `json:"group,omitempty"`
	ID            string        `json:"id,omitempty"`
	MinPending    int           `json:"min_pending,omitempty"`
	MinAckPending int           `json:"min_ack_pending,omitempty"`
	Priority      int           `json:"priority,omitempty"`
}

// consume gets some messages, and mostly answers them.
func (a *actor) consume(ctx context.Context, c *consumer) {
	switch cfg := c.believed(); {
	case cfg.DeliverSubject == "":
		a.pull(ctx, c, a.drawPullRequest(c))
	case a.oneIn(20):
		c.unsubscribe(ctx)
	default:
		a.listen(ctx, c)
	}
	if !a.on("no_answer") || !a.oneIn(3) {
		a.acknowledge(ctx, c)
	}
}

// plainPull is a request that the consumer should serve.
func (c *consumer) plainPull(batch int, expires time.Duration) (r pullRequest) {
	c.change(func() {
		r = pullRequest{Batch: min(batch, cmp.Or(c.config.MaxRequestBatch, batch)), Expires: expires}
		if len(c.config.PriorityGroups) > 0 {
			r.Group = priorityGroup
		}
		if c.config.PriorityPolicy == jetstream.PriorityPolicyPinned {
			r.ID = c.pin
		}
	})
	return r
}

func (a *actor) drawPullRequest(c *consumer) pullRequest {
	r := c.plainPull(among(a, 1, 1, 3, 10), among[time.Duration](a, 10, 10, 30, 150)*time.Millisecond)
	if r.NoWait = a.oneIn(2); r.NoWait && !a.oneIn(4) {
		r.Expires = 0
	}
	if a.uses("pull_max_bytes") {
		r.MaxBytes, r.Heartbeat = among(a, 200, 1<<10, 1<<16), r.Expires/3
	}
	if a.oneIn(2) {
		switch c.believed().PriorityPolicy {
		case jetstream.PriorityPolicyOverflow:
			r.MinPending, r.MinAckPending = among(a, 0, 2, 10), among(a, 0, 0, 2)
		case jetstream.PriorityPolicyPrioritized:
			r.Priority = a.rand.IntN(10)
		default:
			r.ID = "" // as another client
		}
	}
	return r
}

// pull holds the messages of one request.
func (a *actor) pull(ctx context.Context, c *consumer, r pullRequest) {
	a.gather(ctx, a.apiMsg(c.subject("MSG.NEXT"), encode(r)), r.Expires+deliveryPatience, func(m *nats.Msg) bool {
		status := script.ServerStatus(m)
		if pin := m.Header.Get("Nats-Pin-Id"); pin != "" || status == "423" {
			c.change(func() { c.pin = pin })
		}
		if status != "" {
			return status == "100"
		}
		c.hold(m)
		r.Batch--
		return r.Batch > 0
	})
}

func (c *consumer) hold(m *nats.Msg) {
	c.change(func() {
		c.latest, c.deliveries = m.Reply, c.deliveries+1
		if p := c.config.AckPolicy; p == jetstream.AckExplicitPolicy || p == jetstream.AckAllPolicy {
			c.held = append(c.held, m.Reply)
		}
	})
}

// take removes up to n of the deliveries that are held, the oldest first.
func (c *consumer) take(n int) (taken []string) {
	c.change(func() {
		n = min(n, len(c.held))
		taken, c.held = slices.Clone(c.held[:n]), c.held[n:]
	})
	return taken
}

// listen subscribes to a push consumer, unless it has enough subscribers.
func (a *actor) listen(ctx context.Context, c *consumer) {
	cfg, subscribers := c.believed(), 0
	c.change(func() { subscribers = len(c.subscriptions) })
	if subscribers > 1 || subscribers > 0 && cfg.DeliverGroup == "" {
		return
	}
	end := a.subscribe(ctx, cfg.DeliverSubject, cfg.DeliverGroup, func(m *nats.Msg) {
		if script.ServerStatus(m) == "" {
			c.hold(m)
		} else if to := cmp.Or(m.Reply, m.Header.Get("Nats-Consumer-Stalled")); to != "" {
			a.send(ctx, &nats.Msg{Subject: to, Header: c.position()})
		}
	})
	c.change(func() { c.subscriptions = append(c.subscriptions, end) })
	// Paused clients acknowledge nothing, and would get thousands of redeliveries.
	context.AfterFunc(ctx, func() { c.unsubscribe(context.WithoutCancel(ctx)) })
}

// position names the last delivery in an answer to flow control.
func (c *consumer) position() (h nats.Header) {
	c.change(func() {
		if inStream, inConsumer, ok := sequences(c.latest); ok {
			h = nats.Header{"Nats-Last-Stream": {inStream}, "Nats-Last-Consumer": {inConsumer}}
		}
	})
	return h
}

// sequences reads an ack subject, which ends with the two sequences, a timestamp and the number pending.
func sequences(subject string) (inStream, inConsumer string, ok bool) {
	t := strings.Split(subject, ".")
	if len(t) <= 4 {
		return "", "", false
	}
	return t[len(t)-4], t[len(t)-3], true
}

func (c *consumer) unsubscribe(ctx context.Context) {
	var ends []func(context.Context)
	c.change(func() { ends, c.subscriptions = c.subscriptions, nil })
	for _, end := range ends {
		end(ctx)
	}
}

// acknowledge answers some of the deliveries that are held.
func (a *actor) acknowledge(ctx context.Context, c *consumer) {
	held := c.take(among(a, 3, 10, 20))
	if a.on("no_answer") {
		a.rand.Shuffle(len(held), func(i, j int) { held[i], held[j] = held[j], held[i] })
	}
	for _, subject := range held {
		m := &nats.Msg{Subject: subject, Data: []byte(a.drawAck())}
		switch {
		case a.on("no_answer") && a.oneIn(6):
		case a.oneIn(4):
			a.send(ctx, m)
		case !a.confirm(ctx, m):
			return // the others come again
		}
	}
}

func (a *actor) drawAck() string {
	switch {
	case a.on("nak") && a.oneIn(3):
		return among(a, "-NAK", "-NAK", `-NAK {"delay":500000000}`, "+WPI")
	case a.on("term") && a.oneIn(3):
		return "+TERM"
	}
	return among(a, "+ACK", "")
}

// confirm sends a double ack, and reports whether the server has answered.
func (a *actor) confirm(ctx context.Context, m *nats.Msg) (confirmed bool) {
	a.gather(ctx, m, deliveryPatience, func(*nats.Msg) bool {
		confirmed = true
		return false
	})
	return confirmed
}
