package model

import (
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// consumerReplica is a replica whose state is readable.
type consumerReplica struct {
	history.Replica
	consumerState
}

// judgeReplicas looks at what each node says about its own replica at the end. Nodes report only
// durable consumers.
func (c *consumer) judgeReplicas() {
	var all []history.Replica
	for _, r := range c.h.Replicas {
		if r.Source == history.SourceConsumers && strings.HasSuffix(r.Target, "/"+c.stream.name+"/"+c.name) {
			all = append(all, r)
		}
	}
	if len(all) == 0 || all[0].At < c.audit || c.stream.alive.To != forever {
		return
	}
	if at := all[0].At; c.deleter(since(at)) != nil {
		c.judgePresence(true, since(at), "the monitoring of a node", nil)
	} else if c.ends(at) > at && !c.ever((*consumerConfig).Paced) {
		slices.SortFunc(all, func(a, b history.Replica) int { return strings.Compare(a.Node, b.Node) })
		c.compareReplicas(all)
	}
}

// compareReplicas compares each replica with the first readable one, up to the first violation.
func (c *consumer) compareReplicas(all []history.Replica) {
	var readable []consumerReplica
	for _, r := range all {
		if !c.demand(consumerDiverged, r.Replicas == len(all), nil, "%v is on %d nodes, but %s counts %d replicas.", c,
			len(all), r.Node, r.Replicas) {
			return
		}
		state, ok := parseConsumerState(r.Digest)
		if !ok {
			c.report.NotExamined = append(c.report.NotExamined,
				fmt.Sprintf("The replica of the consumer %s/%s on %s: its state is unreadable.", c.stream.name, c.name, r.Node))
			continue
		}
		replica := consumerReplica{r, state}
		readable = append(readable, replica)
		if !c.judgeAgreement(readable[0], replica) {
			return
		}
	}
}

// judgeAgreement demands that two replicas have the same state, and reports whether they do.
func (c *consumer) judgeAgreement(a, b consumerReplica) bool {
	sameMessage := func(x, y sequencePair) bool { return c.lastOwed(x.stream, b.At) == c.lastOwed(y.stream, b.At) }
	for _, part := range []struct {
		name string
		same bool
		lazy bool // only a leader corrects it after a delivery was abandoned
	}{
		{name: "configuration", same: a.pausedUntil == b.pausedUntil && a.description == b.description},
		{name: "last delivery", same: sameMessage(a.delivered, b.delivered) && a.delivered.consumer == b.delivered.consumer},
		{name: "unacknowledged messages", same: a.ackPending == b.ackPending, lazy: true},
		// The floor's consumer sequence does not count: replicas number redeliveries differently.
		{name: "ack floor", same: sameMessage(a.ackFloor, b.ackFloor), lazy: true},
		{name: "redelivered messages", same: a.redelivered == b.redelivered, lazy: true},
	} {
		agree := part.same || part.lazy && c.abandons(b.At)
		if !c.demand(consumerDiverged, agree, nil, "%v has replicas that disagree on the %s [%s: %s; %s: %s].", c,
			part.name, a.Node, a.Digest, b.Node, b.Digest) {
			return false
		}
	}
	return true
}

// abandons reports whether a delivery may have ended without an ack: by max_deliver, or because the
// stream removed its message.
func (c *consumer) abandons(at int64) bool {
	removed := func(e *entry) bool { return e == nil || e.removed.From < min(at, c.released(e, at)) }
	last, _ := c.lastInfo()
	numbers := map[uint64]bool{}
	for _, d := range c.deliveries {
		numbers[d.number] = true
	}
	unseen := last.Delivered.Number > uint64(len(numbers)) || !c.counts(span(c.starts[0].Invoke, at))
	if c.stream.inherits || unseen && slices.ContainsFunc(c.stream.entries, removed) {
		return true // any of them may have been lost on its way
	}
	return c.ever((*consumerConfig).GivesUp) ||
		slices.ContainsFunc(c.deliveries, func(d *delivery) bool { return removed(c.stream.entry(d.seq)) })
}

// lastOwed moves a sequence of the stream back to the last message that matters to the consumer, or to 0.
// Each replica passes over gaps and over other subjects at its own pace.
func (c *consumer) lastOwed(seq uint64, at int64) uint64 {
	for _, e := range slices.Backward(c.stream.between(0, seq)) {
		if e.must(span(at, at)) && c.owes(e, at) {
			return e.seq
		}
	}
	return 0
}
