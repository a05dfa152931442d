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

// This file has the random operations that receive and acknowledge messages. An actor is a test client that records
// every request and delivery in the history, which is checked after the run. A consumer value is the cache that all
// actors share for one consumer, so one actor may acknowledge what another has received.

// deliveryTimeout is how long an actor waits for an ack's confirmation, or beyond a pull's expiry. It is short, so
// that a consumer without a leader does not block an actor for long.
const deliveryTimeout = 500 * time.Millisecond

// pullRequest is the request body of CONSUMER.MSG.NEXT.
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

// consume pulls from a pull consumer, or subscribes to or occasionally unsubscribes from a push consumer. It then
// usually acknowledges some deliveries.
func (a *actor) consume(ctx context.Context, c *consumer) {
	switch cfg := c.cachedConfig(); {
	case cfg.DeliverSubject == "":
		a.pull(ctx, c, a.randomPullRequest(c))
	case a.oneIn(20):
		c.unsubscribe(ctx)
	default:
		a.listen(ctx, c)
	}
	// With the feature "no_answer", clients neglect some deliveries, so that the server must redeliver them.
	if !a.featureEnabled("no_answer") || !a.oneIn(3) {
		a.acknowledge(ctx, c)
	}
}

// plainPull returns a pull request that fits the consumer's batch limit, priority group and pin.
func (c *consumer) plainPull(batch int, expires time.Duration) (r pullRequest) {
	c.withLock(func() {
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

func (a *actor) randomPullRequest(c *consumer) pullRequest {
	r := c.plainPull(oneOf(a, 1, 1, 3, 10), oneOf[time.Duration](a, 10, 10, 30, 150)*time.Millisecond)
	r.NoWait = a.oneIn(2)
	if r.NoWait && !a.oneIn(4) {
		r.Expires = 0
	}
	if a.sometimesUse("pull_max_bytes") {
		r.MaxBytes = oneOf(a, 200, 1<<10, 1<<16)
		r.Heartbeat = r.Expires / 3 // the server rejects more than half of the expiry
	}
	if a.oneIn(2) {
		switch c.cachedConfig().PriorityPolicy {
		case jetstream.PriorityPolicyOverflow:
			r.MinPending = oneOf(a, 0, 2, 10)
			r.MinAckPending = oneOf(a, 0, 0, 2)
		case jetstream.PriorityPolicyPrioritized:
			r.Priority = a.rand.IntN(10)
		default:
			r.ID = "" // act as a client that is not pinned
		}
	}
	return r
}

// pull sends a pull request and adds the messages that arrive to c's deliveries. Any status other than a heartbeat
// (100) ends the pull. Status 423 means that the pin ID is no longer valid.
func (a *actor) pull(ctx context.Context, c *consumer, r pullRequest) {
	a.requestMany(ctx, a.apiMsg(c.subject("MSG.NEXT"), encode(r)), r.Expires+deliveryTimeout, func(m *nats.Msg) bool {
		status := script.ServerStatus(m)
		if pin := m.Header.Get("Nats-Pin-Id"); pin != "" || status == "423" {
			c.withLock(func() { c.pin = pin })
		}
		if status != "" {
			return status == "100"
		}
		c.addDelivery(m)
		r.Batch--
		return r.Batch > 0
	})
}

// addDelivery notes a delivery, and keeps its ack subject if the ack policy requires the client to send an ack.
func (c *consumer) addDelivery(m *nats.Msg) {
	c.withLock(func() {
		c.lastAckSubject = m.Reply
		c.deliveries++
		if p := c.config.AckPolicy; p == jetstream.AckExplicitPolicy || p == jetstream.AckAllPolicy {
			c.unacked = append(c.unacked, m.Reply)
		}
	})
}

// takeUnacked removes and returns the ack subjects of up to n unacknowledged deliveries, oldest first.
func (c *consumer) takeUnacked(n int) (taken []string) {
	c.withLock(func() {
		n = min(n, len(c.unacked))
		taken, c.unacked = slices.Clone(c.unacked[:n]), c.unacked[n:]
	})
	return taken
}

// listen subscribes to a push consumer, unless it already has a subscriber, or two if it has a deliver group. The
// subscription answers flow control and lasts until ctx ends.
func (a *actor) listen(ctx context.Context, c *consumer) {
	cfg := c.cachedConfig()
	subscribers := 0
	c.withLock(func() { subscribers = len(c.subscriptions) })
	if subscribers > 1 || subscribers > 0 && cfg.DeliverGroup == "" {
		return
	}
	end := a.subscribe(ctx, cfg.DeliverSubject, cfg.DeliverGroup, func(m *nats.Msg) {
		// A status asks for a flow control reply through its reply subject or, in a heartbeat, through a header.
		if script.ServerStatus(m) == "" {
			c.addDelivery(m)
		} else if to := cmp.Or(m.Reply, m.Header.Get("Nats-Consumer-Stalled")); to != "" {
			a.send(ctx, &nats.Msg{Subject: to, Header: c.flowControlHeader()})
		}
	})
	c.withLock(func() { c.subscriptions = append(c.subscriptions, end) })
	// ctx ends when the clients are paused. They acknowledge nothing then, so a subscription that stayed would get
	// thousands of redeliveries.
	context.AfterFunc(ctx, func() { c.unsubscribe(context.WithoutCancel(ctx)) })
}

// flowControlHeader returns the headers that identify the last delivery in a flow control reply.
func (c *consumer) flowControlHeader() (h nats.Header) {
	c.withLock(func() {
		if streamSeq, consumerSeq, ok := parseAckSubject(c.lastAckSubject); ok {
			h = nats.Header{"Nats-Last-Stream": {streamSeq}, "Nats-Last-Consumer": {consumerSeq}}
		}
	})
	return h
}

// parseAckSubject returns the stream and consumer sequences in an ack subject, whose last four tokens are those two
// sequences, a timestamp and the pending count.
func parseAckSubject(subject string) (streamSeq, consumerSeq string, ok bool) {
	t := strings.Split(subject, ".")
	if len(t) <= 4 {
		return "", "", false
	}
	return t[len(t)-4], t[len(t)-3], true
}

func (c *consumer) unsubscribe(ctx context.Context) {
	var ends []func(context.Context)
	c.withLock(func() { ends, c.subscriptions = c.subscriptions, nil })
	for _, end := range ends {
		end(ctx)
	}
}

// acknowledge responds to some of c's unacknowledged deliveries. With the "no_answer" feature, it does so out of
// order and skips some.
func (a *actor) acknowledge(ctx context.Context, c *consumer) {
	unacked := c.takeUnacked(oneOf(a, 3, 10, 20))
	if a.featureEnabled("no_answer") {
		a.rand.Shuffle(len(unacked), func(i, j int) { unacked[i], unacked[j] = unacked[j], unacked[i] })
	}
	for _, subject := range unacked {
		m := &nats.Msg{Subject: subject, Data: []byte(a.randomAck())}
		switch {
		case a.featureEnabled("no_answer") && a.oneIn(6): // never acknowledged
		case a.oneIn(4):
			a.send(ctx, m)
		case !a.doubleAck(ctx, m):
			return // the rest will be redelivered
		}
	}
}

// randomAck returns the payload of an ack. An empty payload means the same as "+ACK".
func (a *actor) randomAck() string {
	switch {
	case a.featureEnabled("nak") && a.oneIn(3):
		return oneOf(a, "-NAK", "-NAK", `-NAK {"delay":500000000}`, "+WPI")
	case a.featureEnabled("term") && a.oneIn(3):
		return "+TERM"
	}
	return oneOf(a, "+ACK", "")
}

// doubleAck sends an ack as a request, and reports whether the server confirmed it.
func (a *actor) doubleAck(ctx context.Context, m *nats.Msg) (confirmed bool) {
	a.requestMany(ctx, m, deliveryTimeout, func(*nats.Msg) bool {
		confirmed = true
		return false
	})
	return confirmed
}
