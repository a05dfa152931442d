package model

import (
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// This file checks that a consumer's replicas agree at the end of a run. Correct replicas need not
// be identical: each skips gaps and non-matching subjects at its own pace, and only the leader
// cleans up after an abandoned delivery. The comparison ignores those differences.
//
// Each node reports its replica as a [history.Replica] during the audit, the last phase of a run, in which the clients
// read everything back after the faults. For a consumer, Digest is not a hash: it is the replica's state as text.

// A consumerReplica is a replica whose digest could be parsed.
type consumerReplica struct {
	history.Replica
	consumerState
}

// checkReplicas checks what each node reports about its replica of the consumer at the end of the
// run. Nodes report only durable consumers.
func (c *consumer) checkReplicas() {
	var replicas []history.Replica
	for _, r := range c.h.Replicas {
		if r.Source == history.SourceConsumers && strings.HasSuffix(r.Target, "/"+c.stream.name+"/"+c.name) {
			replicas = append(replicas, r)
		}
	}
	if len(replicas) == 0 || replicas[0].At < c.auditStart || c.stream.alive.To != forever {
		return // there are no reports from the audit, or they are about a later stream of this name
	}
	if at := replicas[0].At; c.proofOfDeletion(since(at)) != nil {
		// The consumer was certainly deleted, so it must have no replica left, yet a node reports one. checkPresence
		// takes what was observed, not what is expected, and reports the violation.
		const reportedPresent = true
		c.checkPresence(reportedPresent, since(at), "the monitoring of a node", nil)
	} else if c.earliestEnd(at) > at && !c.ever((*consumerConfig).ReplaysOriginal) {
		// The consumer must still exist. The replay policy "original" is excluded, because such a consumer may still be
		// in the middle of a delayed delivery.
		slices.SortFunc(replicas, func(a, b history.Replica) int { return strings.Compare(a.Node, b.Node) })
		c.compareReplicas(replicas)
	}
}

// compareReplicas compares each replica with the first whose digest can be parsed. It stops at the
// first violation.
func (c *consumer) compareReplicas(replicas []history.Replica) {
	var parsed []consumerReplica
	for _, r := range replicas {
		// require reports a violation of the rule if the condition is false, and returns the condition.
		if !c.require(consumerDiverged.as("replica-count"), r.Replicas == len(replicas), nil,
			"%v is on %d {node|nodes}, but %s counts %d {replica|replicas}.", c, len(replicas), r.Node, r.Replicas) {
			return
		}
		state, ok := parseConsumerState(r.Digest)
		if !ok {
			c.report.NotExamined = append(c.report.NotExamined,
				fmt.Sprintf("The replica of the consumer %s/%s on %s: its state is unreadable.", c.stream.name, c.name, r.Node))
			continue
		}
		replica := consumerReplica{r, state}
		parsed = append(parsed, replica)
		if !c.checkAgreement(parsed[0], replica) {
			return
		}
	}
}

// checkAgreement checks that two replicas have the same state, and reports whether they do.
func (c *consumer) checkAgreement(a, b consumerReplica) bool {
	sameMessage := func(x, y sequencePair) bool {
		return c.lastRequiredSeq(x.stream, b.At) == c.lastRequiredSeq(y.stream, b.At)
	}
	for _, part := range []struct {
		name       fact
		same       bool
		leaderOnly bool // after an abandoned delivery, only the leader corrects this part
	}{
		{name: fact{"config", "configuration"}, same: a.pausedUntil == b.pausedUntil && a.description == b.description},
		{name: fact{"last-delivery", "last delivery"},
			same: sameMessage(a.delivered, b.delivered) && a.delivered.consumer == b.delivered.consumer},
		{name: fact{"ack-pending", "unacknowledged messages"}, same: a.ackPending == b.ackPending, leaderOnly: true},
		// The floor's consumer sequence is not compared, because replicas number redeliveries
		// differently.
		{name: fact{"ack-floor", "ack floor"}, same: sameMessage(a.ackFloor, b.ackFloor), leaderOnly: true},
		{name: fact{"redelivered", "redelivered messages"}, same: a.redelivered == b.redelivered, leaderOnly: true},
	} {
		agree := part.same || part.leaderOnly && c.mayHaveAbandoned(b.At)
		if !c.require(consumerDiverged, agree, nil, "%v has replicas that disagree on the %s [%s: %s; %s: %s].", c,
			part.name, a.Node, a.Digest, b.Node, b.Digest) {
			return false
		}
	}
	return true
}

// mayHaveAbandoned reports whether a delivery may have ended without an ack by the given time,
// because it reached max_deliver or because the stream removed its message.
func (c *consumer) mayHaveAbandoned(at int64) bool {
	removedEarly := func(e *entry) bool { return c.mayBeRemovedBeforeDone(e, at) }
	deliveredAndRemovedEarly := func(d *delivery) bool { return removedEarly(c.stream.entry(d.seq)) }
	switch {
	case c.stream.mayHaveUnknownPast: // for example after a restore
		return true // a message that the model does not know may have been delivered and removed
	case c.mayHaveUnseenDeliveries(at) && slices.ContainsFunc(c.stream.entries, removedEarly):
		return true // a delivery that no client received may have been of a removed message
	case c.ever((*consumerConfig).HasMaxDeliver):
		return true // a message may have reached max_deliver
	}
	return slices.ContainsFunc(c.deliveries, deliveredAndRemovedEarly)
}

// mayBeRemovedBeforeDone reports whether, by the given time, the stream may have removed e before the consumer was done
// with it. A nil entry is a sequence about which nothing is known.
func (c *consumer) mayBeRemovedBeforeDone(e *entry, at int64) bool {
	if e == nil {
		return true
	}
	// Neither time is known exactly, so the earliest possible times are compared. A removal after the consumer was done
	// abandons no delivery, and a removal after the given time cannot have affected the state at that time.
	earliestRemoval := e.removed.From
	earliestDone := c.mayBeDoneSince(e, at)
	return earliestRemoval < min(at, earliestDone)
}

// mayHaveUnseenDeliveries reports whether the consumer may have made a delivery that no client received. Either the
// server counts more deliveries than the clients received, or it may have forgotten some by the given time.
func (c *consumer) mayHaveUnseenDeliveries(at int64) bool {
	last, _ := c.lastAuditInfo()
	consumerSeqs := map[uint64]bool{}
	for _, d := range c.deliveries {
		consumerSeqs[d.consumerSeq] = true
	}
	return last.Delivered.ConsumerSeq > uint64(len(consumerSeqs)) ||
		!c.mustRememberDeliveries(span(c.creations[0].Invoke, at))
}

// lastRequiredSeq returns the highest sequence up to seq that was certainly in the stream at the
// given time and that the consumer must deliver, or 0. Two replica positions are equivalent if this
// is the same for both.
func (c *consumer) lastRequiredSeq(seq uint64, at int64) uint64 {
	for _, e := range slices.Backward(c.stream.entriesBetween(0, seq)) {
		if e.mustBePresent(span(at, at)) && c.mustDeliver(e, at) {
			return e.seq
		}
	}
	return 0
}
