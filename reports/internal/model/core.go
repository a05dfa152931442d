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

// This file checks core NATS publish/subscribe and request/reply.
//
// Core NATS delivers at most once, so a message may be lost during a fault. Routing, duplicates and
// order are checked for the whole run, but delivery is required only for the probes that the audit
// sends. Duplicates and order are not checked across a reconnect.
//
// The input is the test clients' operations: sends, subscribes, unsubscribes and received messages. An operation's
// Key is its subject, and Invoke and Complete are when it began and ended. Each payload is unique, so it identifies
// its send. The audit is the last phase of a run, after the faults.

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

// The subjects and accounts of the core NATS workload. peerAccount imports a stream export and a
// service export from the default account, and sees both under peerPrefix.
const (
	corePrefix      = "core."
	exportedStream  = "core.a.>"
	exportedService = "core.b.*"
	peerAccount     = "PEER"
	peerPrefix      = "peer."
)

// A coreSubscription is a Subscribe operation with the messages that it received. The operation's
// Key is the subject, and its Value is the queue group, if any.
type coreSubscription struct {
	*history.Op

	unsubscribedAt int64 // when the client began to unsubscribe; forever if it did not
	received       []*history.Op
}

func (s *coreSubscription) String() string {
	options := []string{"plain"}
	if s.Value != "" {
		options[0] = "queue group"
	}
	if s.Wire.Account != "" { // "" is the default account
		options = append(options, "import")
	}
	return fmt.Sprintf("Subscription %s [%s] of %s", s.Key, strings.Join(options, ", "), s.Client)
}

// receiverID identifies the recipient that may get each message at most once: the queue group, or
// else the subscription itself.
func (s *coreSubscription) receiverID() string {
	if s.Value == "" {
		return fmt.Sprint(s.ID)
	}
	return s.Wire.Account + " " + s.Value
}

// expectedSubject returns the subject under which the subscription should receive a message, after
// any import, or "" if it must not receive the message.
func (s *coreSubscription) expectedSubject(sent *history.Op) string {
	subject := sent.Key
	from := sent.Wire.Account
	to := s.Wire.Account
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

// coreTraffic holds the operations on the core NATS subjects.
type coreTraffic struct {
	*model

	subs          []*coreSubscription
	sent          []*history.Op
	sentByPayload map[string]*history.Op
	arrivals      map[coreArrival]*history.Op
}

// A coreArrival is a payload together with the receiverID that got it.
type coreArrival struct{ data, receiver string }

func (m *model) checkCore() {
	c := m.collectCoreTraffic()
	for _, s := range c.subs {
		c.checkArrivals(s)
	}
	for _, op := range c.sent {
		// Responders echo the request's payload. require reports a violation if its condition is false.
		for _, answer := range op.Wire.Answers {
			c.require(coreReply, answer.Data == op.Wire.Data, []*history.Op{op},
				"The request %q to %s got the reply to %q.", op.Wire.Data, op.Key, answer.Data)
		}
	}
	for _, op := range c.lastProbes() {
		c.checkInterest(op)
	}
}

func (m *model) collectCoreTraffic() *coreTraffic {
	c := &coreTraffic{model: m, sentByPayload: map[string]*history.Op{}, arrivals: map[coreArrival]*history.Op{}}
	var ops []*history.Op
	for i := range m.h.Ops {
		if op := &m.h.Ops[i]; op.Wire != nil && strings.HasPrefix(strings.TrimPrefix(op.Key, peerPrefix), corePrefix) {
			ops = append(ops, op)
		}
	}
	slices.SortFunc(ops, byID)
	subs := map[uint64]*coreSubscription{}
	for _, op := range ops {
		subscribeID := op.Prev // set for an unsubscribe and a received message
		switch s := subs[subscribeID]; {
		case op.Kind == history.Sent:
			c.sent = append(c.sent, op)
			c.sentByPayload[op.Wire.Data] = op
		case op.Kind == history.Subscribe:
			s = &coreSubscription{Op: op, unsubscribedAt: forever}
			c.subs = append(c.subs, s)
			subs[uint64(op.ID)] = s
		case s == nil:
		case op.Kind == history.Unsubscribe:
			s.unsubscribedAt = op.Invoke
		default:
			s.received = append(s.received, op)
		}
	}
	return c
}

func byID(a, b *history.Op) int { return cmp.Compare(a.ID, b.ID) }

// stayedConnected reports whether the client kept the same connection between the two times. A
// client that reconnects to another server can receive a message again. Connection events up to ReconnectLag after
// the second time count too.
func (m *model) stayedConnected(client string, from, to int64) bool {
	connected := true
	for _, x := range m.connEvents[client] {
		if x.At >= from && x.At <= to+semantics.ReconnectLag {
			return false
		}
		if x.At < from {
			connected = strings.HasSuffix(x.State, "connected") && x.State != "disconnected"
		}
	}
	return connected
}

// checkArrivals checks the messages of one subscription for wrong routing, duplicates and
// reordering.
func (c *coreTraffic) checkArrivals(s *coreSubscription) {
	latest := map[string]*history.Op{} // by publisher
	for _, got := range s.received {
		data := got.Wire.Data
		sent := c.sentByPayload[data]
		mayBePublished := sent != nil && sent.Outcome != history.Failed
		matches := mayBePublished && s.expectedSubject(sent) == got.Key && sent.Wire.Padding == got.Wire.Padding
		if !c.require(coreMisrouted, matches, []*history.Op{got},
			"%s received %q on %s, where no client had published it.", s, data, got.Key) {
			continue
		}
		arrival := coreArrival{data, s.receiverID()}
		first := c.arrivals[arrival]
		c.arrivals[arrival] = got
		duplicated := first != nil && c.stayedConnected(got.Client, sent.Invoke, got.Invoke) &&
			c.stayedConnected(first.Client, sent.Invoke, first.Invoke)
		c.require(coreTwice, !duplicated, []*history.Op{sent, cmp.Or(first, got), got},
			"%s received %q, which had already been delivered.", s, data)
		if prev := latest[sent.Client]; prev != nil && c.stayedConnected(sent.Client, sent.Invoke, prev.Complete) &&
			c.stayedConnected(s.Client, sent.Invoke, got.Invoke) {
			// prev arrived first, which is wrong if it was published only after sent had completed.
			c.require(coreReordered, sent.Outcome != history.OK || prev.Invoke <= sent.Complete,
				[]*history.Op{sent, prev, got}, "%s received %q after %q, which %s had published later.", s, data,
				prev.Wire.Data, sent.Client)
		}
		latest[sent.Client] = sent
	}
}

// lastProbes returns the audit's last message for each combination of client, subject and number of
// subscribers. Earlier probes may have been sent before the subscription interest had propagated.
func (c *coreTraffic) lastProbes() []*history.Op {
	last := map[string]*history.Op{}
	for _, op := range c.sent {
		if op.Invoke >= c.auditStart {
			last[fmt.Sprintln(op.Client, op.Key, len(c.subscribersOf(op)))] = op
		}
	}
	return slices.SortedFunc(maps.Values(last), byID)
}

// subscribersOf returns the matching subscriptions that were active when the message was sent.
func (c *coreTraffic) subscribersOf(sent *history.Op) []*coreSubscription {
	return slices.DeleteFunc(slices.Clone(c.subs), func(s *coreSubscription) bool {
		return s.Invoke > sent.Invoke || s.unsubscribedAt <= sent.Invoke || s.expectedSubject(sent) == ""
	})
}

// checkInterest checks that a probe reached every matching subscription and queue group, or failed
// with "no responders" if there were none.
func (c *coreTraffic) checkInterest(probe *history.Op) {
	if !c.stayedConnected(probe.Client, probe.Invoke, probe.Complete) {
		return
	}
	subs := c.subscribersOf(probe)
	if len(subs) == 0 {
		c.require(coreStale, probe.Err == "no-responders", []*history.Op{probe},
			"Node %s still routed a request to %s after the faults, although all subscriptions had ended.", probe.Node,
			probe.Key)
	}
	for _, s := range subs {
		if c.stayedConnected(s.Client, probe.Invoke, probe.Complete) {
			c.require(coreLost, c.arrivals[coreArrival{probe.Wire.Data, s.receiverID()}] != nil, []*history.Op{s.Op, probe},
				"%s did not receive messages to %s from node %s after the faults.", s, probe.Key, probe.Node)
		}
	}
}
