package model

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

var (
	coreMisrouted = &Rule{"core-misrouted",
		"A subscription receives only what was published to its subject, in its account or through an import."}
	coreTwice = &Rule{"core-duplicated",
		"Core NATS delivers a message at most once to a subscription, and to one member of a queue group."}
	coreReordered = &Rule{"core-reordered", "A subscription receives the messages of one publisher in their order."}
	coreReply     = &Rule{"core-wrong-reply", "A reply reaches the request that it answers."}
	coreLost      = &Rule{"core-interest-lost",
		"Without faults a message reaches every subscription and every queue group of its subject."}
	coreStale = &Rule{"core-interest-stale", "A request to a subject without subscriptions fails with no responders."}
)

func coreRules() []*Rule {
	return []*Rule{coreMisrouted, coreLost, coreTwice, coreReordered, coreReply, coreStale}
}

// The subjects of core NATS. The account peerAccount imports a stream and a service from the usual
// one, and sees both behind peerPrefix.
const (
	corePrefix      = "core."
	exportedStream  = "core.a.>"
	exportedService = "core.b.*"
	peerAccount     = "PEER"
	peerPrefix      = "peer."
)

// coreSubscription is one with all that it received.
type coreSubscription struct {
	*history.Op

	ended    int64 // when the client began to unsubscribe
	received []*history.Op
}

func (s *coreSubscription) String() string {
	options := []string{"plain"}
	if s.Value != "" {
		options[0] = "queue group"
	}
	if s.Wire.Account != "" {
		options = append(options, "import")
	}
	return fmt.Sprintf("Subscription %s [%s] of %s", s.Key, strings.Join(options, ", "), s.Client)
}

// receiver is the same for subscriptions that share their messages.
func (s *coreSubscription) receiver() string {
	if s.Value == "" {
		return fmt.Sprint(s.ID)
	}
	return s.Wire.Account + " " + s.Value
}

// subjectOf returns the subject under which the subscription must see a message, or "" if it must
// not.
func (s *coreSubscription) subjectOf(sent *history.Op) string {
	subject, from, to := sent.Key, sent.Wire.Account, s.Wire.Account
	switch {
	case from == to:
	case to == peerAccount && history.Matches(exportedStream, subject):
		subject = peerPrefix + subject
	case from == peerAccount && history.Matches(peerPrefix+exportedService, subject):
		subject = strings.TrimPrefix(subject, peerPrefix)
	default:
		return ""
	}
	if !history.Matches(s.Key, subject) {
		return ""
	}
	return subject
}

// coreTraffic is what clients did on the subjects of core NATS.
type coreTraffic struct {
	*model

	subs     []*coreSubscription
	sent     []*history.Op
	byData   map[string]*history.Op
	arrivals map[coreArrival]*history.Op
	changes  map[string][]history.Conn // by client
}

type coreArrival struct{ data, receiver string }

func (m *model) judgeCore() {
	c := m.coreTraffic()
	for _, s := range c.subs {
		c.judgeArrivals(s)
	}
	for _, op := range c.sent {
		for _, answer := range op.Wire.Answers {
			m.demand(coreReply, answer.Data == op.Wire.Data, []*history.Op{op},
				"The request %q to %s got the reply to %q.", op.Wire.Data, op.Key, answer.Data)
		}
	}
	for _, op := range c.lastProbes() {
		c.judgeInterest(op)
	}
}

func (m *model) coreTraffic() *coreTraffic {
	c := &coreTraffic{model: m, byData: map[string]*history.Op{}, arrivals: map[coreArrival]*history.Op{},
		changes: map[string][]history.Conn{}}
	for _, x := range m.h.Conns {
		c.changes[x.Client] = append(c.changes[x.Client], x)
	}
	var ops []*history.Op
	for i := range m.h.Ops {
		if op := &m.h.Ops[i]; op.Wire != nil && strings.HasPrefix(strings.TrimPrefix(op.Key, peerPrefix), corePrefix) {
			ops = append(ops, op)
		}
	}
	slices.SortFunc(ops, byID)
	subs := map[uint64]*coreSubscription{}
	for _, op := range ops {
		switch s := subs[op.Prev]; {
		case op.Kind == history.Sent:
			c.sent, c.byData[op.Wire.Data] = append(c.sent, op), op
		case op.Kind == history.Subscribe:
			s = &coreSubscription{Op: op, ended: forever}
			c.subs, subs[uint64(op.ID)] = append(c.subs, s), s
		case s == nil:
		case op.Kind == history.Unsubscribe:
			s.ended = op.Invoke
		default:
			s.received = append(s.received, op)
		}
	}
	return c
}

func byID(a, b *history.Op) int { return cmp.Compare(a.ID, b.ID) }

// steady reports whether a client kept one connection. One that moves can meet a message again.
func (c *coreTraffic) steady(client string, from, to int64) bool {
	connected := true
	for _, x := range c.changes[client] {
		if x.At >= from && x.At <= to+semantics.ReconnectLag {
			return false
		}
		if x.At < from {
			connected = strings.HasSuffix(x.State, "connected") && x.State != "disconnected"
		}
	}
	return connected
}

func (c *coreTraffic) judgeArrivals(s *coreSubscription) {
	latest := map[string]*history.Op{} // by publisher
	for _, got := range s.received {
		data := got.Wire.Data
		sent := c.byData[data]
		if !c.demand(coreMisrouted, sent != nil && sent.Outcome != history.Failed && s.subjectOf(sent) == got.Key &&
			sent.Wire.Padding == got.Wire.Padding, []*history.Op{got},
			"%s received %q on %s, where no client had published it.", s, data, got.Key) {
			continue
		}
		arrival := coreArrival{data, s.receiver()}
		first := c.arrivals[arrival]
		c.arrivals[arrival] = got
		c.demand(coreTwice, first == nil || !c.steady(got.Client, sent.Invoke, got.Invoke) ||
			!c.steady(first.Client, sent.Invoke, first.Invoke), []*history.Op{sent, cmp.Or(first, got), got},
			"%s received %q, which had already been delivered.", s, data)
		if later := latest[sent.Client]; later != nil && c.steady(sent.Client, sent.Invoke, later.Complete) &&
			c.steady(s.Client, sent.Invoke, got.Invoke) {
			c.demand(coreReordered, sent.Outcome != history.OK || later.Invoke <= sent.Complete,
				[]*history.Op{sent, later, got}, "%s received %q after %q, which %s had published later.", s, data,
				later.Wire.Data, sent.Client)
		}
		latest[sent.Client] = sent
	}
}

// lastProbes returns the last message of the audit from each client to each subject, for each set
// of subscriptions. The earlier ones may have come before the interest had spread.
func (c *coreTraffic) lastProbes() []*history.Op {
	last := map[string]*history.Op{}
	for _, op := range c.sent {
		if op.Invoke >= c.audit {
			last[fmt.Sprintln(op.Client, op.Key, len(c.subscribersOf(op)))] = op
		}
	}
	return slices.SortedFunc(maps.Values(last), byID)
}

func (c *coreTraffic) subscribersOf(sent *history.Op) []*coreSubscription {
	return slices.DeleteFunc(slices.Clone(c.subs), func(s *coreSubscription) bool {
		return s.Invoke > sent.Invoke || s.ended <= sent.Invoke || s.subjectOf(sent) == ""
	})
}

func (c *coreTraffic) judgeInterest(probe *history.Op) {
	if !c.steady(probe.Client, probe.Invoke, probe.Complete) {
		return
	}
	subs := c.subscribersOf(probe)
	if len(subs) == 0 {
		c.demand(coreStale, probe.Err == "no-responders", []*history.Op{probe},
			"Node %s still routed a request to %s after the faults, although all subscriptions had ended.", probe.Node,
			probe.Key)
	}
	for _, s := range subs {
		if c.steady(s.Client, probe.Invoke, probe.Complete) {
			c.demand(coreLost, c.arrivals[coreArrival{probe.Wire.Data, s.receiver()}] != nil, []*history.Op{s.Op, probe},
				"%s did not receive messages to %s from node %s after the faults.", s, probe.Key, probe.Node)
		}
	}
}
