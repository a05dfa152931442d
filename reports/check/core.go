package check

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/reports/text"
)

// CoreDelivered demands that core messages reach their subscribers. NATS delivers them at most
// once, so a message counts only if nothing excuses its loss: the sender's server had accepted it
// (it answered a PING behind it on the same connection), and the subscriber stayed connected to one
// node from a second before the message was sent until a second after it was accepted.
// While a subscriber stays connected, no message may reach it twice or before an earlier one of the
// same sender.
type CoreDelivered struct {
	Window   Window `json:"window"`                  // of the messages
	Target   string `json:"target"`                  // subject
	MinPairs int    `json:"min_pairs" sparse:"true"` // judged pairs of a message and a subscriber; 0 means 1
	// Clients are name prefixes of subscribers. They are judged from their connection on, even if
	// they received nothing. Without them only subscribers that received something are known.
	Clients    []string `json:"clients,omitempty"`
	MinClients int      `json:"min_clients,omitempty"` // subscribers that received something; 0 means any number
	// Echo judges only whether senders receive their own messages. No fault excuses such a loss: the
	// message comes before the PONG, on the same connection.
	Echo bool `json:"echo,omitempty"`
}

// subscriber is a client with the times in which it stayed connected to one node.
type subscriber struct {
	client   string
	spans    []Span
	received map[string]bool
	arrivals []*history.Delivery // in the order of the record
}

// Name implements Checker.
func (CoreDelivered) Name() string { return "core-delivered" }

func (c CoreDelivered) judge(h *history.History) (judgement, error) {
	w, err := c.Window.Span(h)
	if err != nil {
		return judgement{}, err
	}
	subscribers, sent := c.subscribers(h), c.accepted(h, w)
	lost := newViolation(CodeSkipped, promiseCore,
		"{delivery|deliveries} to connected subscribers did not happen, although a server had accepted the message")
	for _, op := range sent {
		for _, s := range subscribers {
			if !c.mustReceive(s, op) {
				continue
			}
			lost.total++
			if !s.received[op.Value] {
				lost.add(atOps(op), "%s sent %s through %s, which accepted it, %.3f s into the window; %s was connected and "+
					"never received it", op.Client, op.Value, orDash(op.Node), seconds(op.Invoke-w.From), s.client)
			}
		}
	}
	return judgement{
		figures:    []Figure{count("sent", len(sent)), count("subscribers", len(subscribers)), count("pairs", lost.total)},
		violations: append([]*violation{lost}, c.misdelivered(h, w, subscribers)...),
		whyInconclusive: cmp.Or(
			tooFew(CodeTooFewClients, receiving(subscribers), c.MinClients, "subscribers received anything"),
			tooFew(CodeTooFewArrived, lost.total, max(c.MinPairs, 1),
				"pairs of a message and a subscriber could be checked")),
		passReason: text.Sprintf("{The|All} %d {delivery|deliveries} of %d accepted {message|messages} to connected "+
			"subscribers happened.", lost.total,
			len(sent)),
	}, nil
}

// mustReceive reports whether nothing excuses that the subscriber misses the message.
func (c CoreDelivered) mustReceive(s *subscriber, op *history.Op) bool {
	if c.Echo {
		return s.client == op.Client
	}
	return slices.ContainsFunc(s.spans, func(on Span) bool {
		return on.From <= op.Invoke-semantics.CoreSettles && op.Complete+semantics.CoreSettles <= on.To
	})
}

// accepted returns the messages in the window that a server accepted.
func (c CoreDelivered) accepted(h *history.History, w Span) []*history.Op {
	var ops []*history.Op
	for op := range operations(h, c.Target, history.Send) {
		if op.Outcome == history.OK && w.Has(op.Invoke) && w.Has(op.Complete) {
			ops = append(ops, op)
		}
	}
	return ops
}

// receiving counts the subscribers that received anything.
func receiving(subscribers []*subscriber) (n int) {
	for _, s := range subscribers {
		if len(s.received) > 0 {
			n++
		}
	}
	return n
}

// subscribers returns the clients that received something, and the named ones that connected.
func (c CoreDelivered) subscribers(h *history.History) []*subscriber {
	by := map[string]*subscriber{}
	add := func(client string) *subscriber {
		if by[client] == nil {
			by[client] = &subscriber{client: client, received: map[string]bool{}}
		}
		return by[client]
	}
	for i := range h.Deliveries {
		if d := &h.Deliveries[i]; d.Kind == "core" && d.Target == c.Target {
			s := add(d.Client)
			s.received[d.Value], s.arrivals = true, append(s.arrivals, d)
		}
	}
	for _, x := range h.Conns {
		if len(c.Clients) > 0 && hasPrefix(x.Client, c.Clients) {
			add(x.Client)
		}
	}
	since := map[string]int64{}
	end := func(client string, at int64) {
		if from, ok := since[client]; ok && by[client] != nil {
			by[client].spans = append(by[client].spans, Span{from, at})
		}
		delete(since, client)
	}
	for _, x := range byTime(h.Conns) {
		end(x.Client, x.At) // any change ends the time on the old node
		if connected(x) {
			since[x.Client] = x.At
		}
	}
	var out []*subscriber
	for _, client := range sortedKeys(by) {
		end(client, h.End())
		out = append(out, by[client])
	}
	return out
}

func (c CoreDelivered) corruptions() []Corruption {
	all := []Corruption{
		{"drop-core-delivery", Fail, CodeSkipped, "a delivery to a connected subscriber", c.dropCore},
		{"repeat-core-delivery", Fail, CodeTooOften, "a delivery to a subscriber that stays connected", c.repeatCore},
		{"swap-core-deliveries", Fail, CodeOutOfOrder, "two messages that a sender sent one after the other",
			c.swapCore},
	}
	if len(c.Clients) > 0 {
		all = append(all, Corruption{"silence-subscriber", Fail, CodeSkipped, "a connected subscriber with a name",
			c.silenceSubscriber})
	}
	if c.MinClients > 0 {
		all = append(all, Corruption{"forget-subscriber", Inconclusive, CodeTooFewClients,
			"exactly as many subscribers as the claim needs", c.forgetSubscriber})
	}
	return all
}

// dropCore removes a delivery that must have happened.
func (c CoreDelivered) dropCore(h *history.History, rng *rand.Rand) string {
	w, _ := c.Window.Span(h)
	subscribers, sent := c.subscribers(h), c.accepted(h, w)
	rng.Shuffle(len(sent), func(i, j int) { sent[i], sent[j] = sent[j], sent[i] })
	for _, op := range sent {
		for _, s := range subscribers {
			if s.received[op.Value] && c.mustReceive(s, op) {
				h.Deliveries = without(h.Deliveries, func(d history.Delivery) bool {
					return d.Client == s.client && d.Target == c.Target && d.Value == op.Value
				})
				return fmt.Sprintf("removed the delivery of %s to %s", op.Value, s.client)
			}
		}
	}
	return ""
}

// silenceSubscriber removes all deliveries to a connected subscriber.
func (c CoreDelivered) silenceSubscriber(h *history.History, rng *rand.Rand) string {
	w, _ := c.Window.Span(h)
	subscribers, sent := c.subscribers(h), c.accepted(h, w)
	i := pick(rng, subscribers, func(s **subscriber) bool {
		return hasPrefix((*s).client, c.Clients) && len((*s).received) > 0 &&
			slices.ContainsFunc(sent, func(op *history.Op) bool { return c.mustReceive(*s, op) })
	})
	if i < 0 {
		return ""
	}
	h.Deliveries = withoutDeliveries(h, subscribers[i].client, c.Target)
	return fmt.Sprintf("removed all deliveries to %s", subscribers[i].client)
}

// forgetSubscriber removes a subscriber, as if it had never connected.
func (c CoreDelivered) forgetSubscriber(h *history.History, rng *rand.Rand) string {
	subscribers := c.subscribers(h)
	i := pick(rng, subscribers, func(s **subscriber) bool { return len((*s).received) > 0 })
	if i < 0 || receiving(subscribers) != c.MinClients {
		return ""
	}
	client := subscribers[i].client
	h.Deliveries, h.Conns = withoutDeliveries(h, client, c.Target), withoutConns(h, client)
	return fmt.Sprintf("removed %s from the record", client)
}
