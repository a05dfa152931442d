package model

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/reports/text"
)

// This file defines the consumer rules, and checks consumer info responses against the entries,
// deliveries and acks.
//
// A delivery can be lost on its way to the client, so a message that no client received is not
// necessarily a message that the consumer skipped. The consumer sequence bounds the number of lost
// deliveries: if an info reports consumer sequence 10 and clients received 8 of those, at most 2
// messages can have been delivered unseen.
//
// The input is a recorded test run. An entry is what the model knows about one stream sequence, including the spans
// within which its message was stored and removed. The run ends with the audit, in which the clients read
// everything back after the faults. Most checks apply only to a stable response, which no fault or election
// overlapped, because otherwise a deposed leader may have sent it.
//
// A call takes effect at an unknown moment of its span applied, normally from Invoke to answeredAt. withReplicaLag
// moves a span's start back by the time that a change may need to reach all replicas.

// The consumer rules. A check calls require with a rule and a condition, which reports a violation of the rule if
// the condition is false, and returns the condition.
var (
	consumerLost = &Rule{"consumer-lost",
		"A consumer exists from its creation until it is deleted, or idle for its inactive threshold."}
	consumerReturned = &Rule{"consumer-returned", "A deleted consumer is gone from all nodes."}
	consumerSkipped  = &Rule{"consumer-skipped",
		"A consumer delivers each message that it selects, and its ack floor passes none without an ack."}
	consumerStalled  = &Rule{"consumer-stalled", "A consumer of a healthy cluster answers, and delivers what is pending."}
	ackedRedelivered = &Rule{"acked-redelivered", "A message whose ack was confirmed is not delivered again."}
	consumerRewound  = &Rule{"consumer-rewound", "The sequences of a consumer keep up with its deliveries and acks."}
	consumerDiverged = &Rule{"consumer-diverged", "The replicas of a consumer have the same state and configuration."}
	consumerChanged  = &Rule{"consumer-config", "A consumer has the configuration that it was last given."}
	notSelected      = &Rule{"not-selected",
		"A consumer delivers only what its filters and its deliver policy select, without payload if it is headers_only."}
	deliveredTooOften = &Rule{"delivered-too-often", "A consumer delivers a message at most max_deliver times."}
	deliveredTooSoon  = &Rule{"delivered-too-soon",
		"A consumer keeps to its ack wait, its back-off, the delay of a nak, its max_ack_pending and a pause."}
	consumerMiscounted = &Rule{"consumer-miscounted",
		"A consumer's info counts the messages that are undelivered, unacknowledged and redelivered."}
	queueShared = &Rule{"work-queue-shared", "The consumers of a work queue have no subject in common."}
)

func consumerRules() []*Rule {
	return []*Rule{consumerLost, consumerSkipped, consumerStalled, ackedRedelivered, consumerRewound, consumerDiverged,
		consumerReturned, consumerChanged, queueShared, notSelected, deliveredTooOften, deliveredTooSoon,
		consumerMiscounted, advisoryMissing}
}

// consumerInfo is a successful response to CONSUMER.INFO.
type consumerInfo struct {
	*call `json:"-"` // the recorded request, which was sent at Invoke

	Config      *consumerConfig `json:"config"`
	Delivered   sequences       `json:"delivered"`
	Floor       sequences       `json:"ack_floor"`
	AckPending  int             `json:"num_ack_pending"`
	Redelivered int             `json:"num_redelivered"`
	Pending     int             `json:"num_pending"`
}

// sequences is a position in a consumer info.
type sequences struct {
	ConsumerSeq uint64 `json:"consumer_seq"`
	StreamSeq   uint64 `json:"stream_seq"`
}

// idle reports whether the consumer has nothing left to deliver and awaits no acks. With the replay
// policy "original" that is unknown, because the info does not count a message that is being
// delayed.
func (i consumerInfo) idle() bool {
	return i.Pending == 0 && i.AckPending == 0 && !i.Config.ReplaysOriginal()
}

func (c *consumer) findInfos() {
	for _, x := range c.calls[apiConsumerInfo] {
		if i, ok := decodeResponse[consumerInfo](x); ok && i.Config != nil && x.tookEffect == yes {
			i.call = x
			c.infos = append(c.infos, i)
		}
	}
}

// firstAuditInfo returns the first consumer info of the audit. There must be one.
func (c *consumer) firstAuditInfo() consumerInfo {
	return c.infos[slices.IndexFunc(c.infos, func(i consumerInfo) bool { return i.Invoke >= c.auditStart })]
}

// lastAuditInfo returns the last consumer info of the audit, if there is one.
func (c *consumer) lastAuditInfo() (consumerInfo, bool) {
	if n := len(c.infos); n > 0 && c.infos[n-1].Invoke >= c.auditStart {
		return c.infos[n-1], true
	}
	return consumerInfo{}, false
}

func (s *stream) checkConsumers() {
	for n, c := range s.consumers {
		c.findLastSequences()
		c.checkExistence()
		c.checkDeliveries()
		for _, info := range c.infos {
			c.checkInfo(info)
		}
		c.checkProgress()
		c.checkAdvisories()
		c.checkReplicas()
		for _, other := range s.consumers[:n] {
			c.checkDisjointFilters(other)
		}
	}
}

// checkExistence checks every response from a stable period that shows whether the consumer exists.
func (c *consumer) checkExistence() {
	for _, x := range c.calls[apiConsumerInfo] {
		if x.inStablePeriod && (x.tookEffect == yes || x.errCode == errNoConsumer) {
			c.checkPresence(x.tookEffect == yes, span(x.Invoke, x.answeredAt), "its info", x)
		}
	}
	for _, x := range c.stream.calls {
		if x.api != apiConsumerNames || !x.inStablePeriod {
			continue
		}
		page, understood := decodeRequest[struct{ Offset int }](x)
		if list, ok := decodeResponse[struct{ Consumers []string }](x); ok && understood && page.Offset == 0 {
			c.checkPresence(slices.Contains(list.Consumers, c.name), x.applied, "the list of names", x)
		}
	}
}

// checkPresence checks one report that the consumer was present or absent during the span.
// reportedBy names the kind of report in the violation. x is its call, or nil.
func (c *consumer) checkPresence(present bool, during Span, reportedBy string, x *call) {
	if proof := c.proofOfExistence(c.withReplicaLag(during)); proof != nil {
		c.require(consumerLost, present, ops(proof, x),
			"%v is gone according to %s, although nothing deleted it.", c, reportedBy)
	}
	if proof := c.proofOfDeletion(during); proof != nil {
		c.require(consumerReturned, !present, ops(proof, x),
			"%v exists according to %s, although it was deleted.", c, reportedBy)
	}
}

// checkInfo checks one consumer info. The counters are checked only in the audit.
func (c *consumer) checkInfo(info consumerInfo) {
	if c.ambiguous {
		return // the info may describe a consumer of another stream of the same name
	}
	c.checkAckFloor(info)
	if !info.inStablePeriod {
		return
	}
	// The reported configuration must match one that may have been current during the request.
	c.require(consumerChanged, c.configs.ever(info.applied, info.Config.MatchesRequested), ops(info.call),
		"%v has a configuration that it was not last given: %v.", c, info.Config)
	c.checkPosition(info)
	if info.Invoke < c.auditStart {
		return
	}
	// A push consumer's counters stand still only at the audit's first info, before the consumer
	// gets a subscriber.
	if !info.Config.IsPush() || c.firstAuditInfo().call == info.call {
		c.checkNumPending(info)
		c.checkDeliveryCounts(info)
	}
}

// isRequired reports whether e was certainly stored, cannot have been removed by the given time, and is a message that
// the consumer must deliver.
func (c *consumer) isRequired(e *entry, at int64) bool {
	return e.stored.To != forever && at < e.removed.From && c.mustDeliver(e, at)
}

// checkAckFloor checks that every required message at or below the ack floor was acked. If the
// consumer is idle at the end of the audit, that applies to all messages stored before the audit.
// The rule holds even for a stale response.
func (c *consumer) checkAckFloor(info consumerInfo) {
	last, _ := c.lastAuditInfo()
	drained := info.call == last.call && info.idle()
	var hint fact // context for the violation's text; it does not affect the verdict
	for _, e := range slices.Backward(c.stream.entries) {
		if e.seq <= info.Floor.StreamSeq && e.removed.From <= info.answeredAt {
			hint = fact{"later-removed", " A later message may have been removed."}
		}
		passed := e.seq <= info.Floor.StreamSeq || drained && e.stored.To < c.auditStart
		if !passed || !c.isRequired(e, info.answeredAt) {
			continue
		}
		mayBeDone := c.mayBeDoneSince(e, info.answeredAt) <= info.answeredAt || c.mayHaveExhausted(e, info)
		attempts := fact{text: text.Sprintf("%d {time|times}", len(c.deliveriesBySeq[e.seq]))}
		if len(c.deliveriesBySeq[e.seq]) == 0 {
			attempts.id = "no-attempt"
		}
		if !c.require(consumerSkipped.as("unacked-done"), mayBeDone, ops(e.publish, info.call),
			"%v is done with sequence %d, which no client has acknowledged; it was delivered %s.%s%s", c, e.seq,
			attempts, hint, c.stream.expiryHint(e, info.answeredAt)) {
			return
		}
	}
}

// checkPosition checks that the info reflects the latest delivery that the consumer must remember,
// and the ack of that delivery.
func (c *consumer) checkPosition(info consumerInfo) {
	lagged := c.withReplicaLag(info.applied)
	for _, d := range slices.Backward(c.deliveries) {
		if !d.sent.Before(lagged) || !c.mustRememberDeliveries(span(d.sent.From, info.answeredAt)) {
			continue
		}
		covered := info.Delivered.ConsumerSeq >= d.consumerSeq && info.Delivered.StreamSeq >= d.seq
		c.require(consumerRewound.as("delivered-back"), covered, []*history.Op{d.op, info.Op},
			"%v says that it has delivered up to sequence %d, after it had delivered %d.", c, info.Delivered.StreamSeq, d.seq)
		acked := c.confirmedAck(d.seq, lagged)
		idleInAudit := info.Invoke >= c.auditStart && info.AckPending == 0
		// A message that has reached max_deliver is never acked, yet no longer counts as pending, so with that
		// setting an idle consumer proves nothing about its ack floor.
		if acked != nil && idleInAudit && !c.ever((*consumerConfig).HasMaxDeliver) {
			c.require(consumerRewound.as("floor-back"), info.Floor.StreamSeq >= d.seq, ops(acked, info.call),
				"%v awaits no ack, but its ack floor %d is below the acknowledged sequence %d.", c, info.Floor.StreamSeq, d.seq)
		}
		return
	}
}

// checkNumPending checks num_pending against the bounds that the entries give, provided that all
// entries are known.
func (c *consumer) checkNumPending(info consumerInfo) {
	if c.stream.unknownTailSince <= info.answeredAt {
		return // the stream may have messages after the last entry
	}
	if info.Config.DeliverPolicy == semantics.DeliverLastPerSubject && c.creations[0].Invoke < c.auditStart {
		return // with this policy, only a consumer that the audit created is checked
	}
	least := 0
	most := 0
	during := c.withReplicaLag(info.applied)
	for _, e := range c.stream.entries {
		if e.seq > info.Delivered.StreamSeq && e.mayBePresent(during) && c.maySelect(e, during) {
			most++
			if e.mustBePresent(during) && c.mustDeliver(e, info.answeredAt) {
				least++
			}
		}
	}
	if info.Config.ReplaysOriginal() {
		least-- // the info does not count a message that is being delayed
	}
	c.require(consumerMiscounted.as("pending-low"), info.Pending >= least, ops(info.call),
		"%v has a num_pending of %d, but at least %d {message|messages} {waits|wait} for it.", c, info.Pending, least)
	c.require(consumerMiscounted.as("pending-high"), info.Pending <= most, ops(info.call),
		"%v has a num_pending of %d, but at most %d {message|messages} {waits|wait} for it.", c, info.Pending, most)
}

// lostDeliveries returns how many of the deliveries that the info counts no client received.
func (c *consumer) lostDeliveries(info consumerInfo) int {
	received := map[uint64]bool{} // by consumer sequence
	for _, d := range c.deliveries {
		if d.consumerSeq <= info.Delivered.ConsumerSeq {
			received[d.consumerSeq] = true
		}
	}
	return int(info.Delivered.ConsumerSeq) - len(received)
}

// checkDeliveryCounts checks the info's position, num_ack_pending and num_redelivered against all
// deliveries. Each lost delivery may account for one message.
func (c *consumer) checkDeliveryCounts(info consumerInfo) {
	if !c.mustRememberDeliveries(span(c.creations[0].Invoke, info.answeredAt)) || info.Config.ReplaysOriginal() {
		return
	}
	lost := c.lostDeliveries(info)
	c.checkNoneSkipped(info, lost)
	c.checkAckCounts(info, lost)
}

// checkNoneSkipped checks that clients received all required messages up to the info's position, apart from the given
// number of lost deliveries.
func (c *consumer) checkNoneSkipped(info consumerInfo, lost int) {
	var missing []*entry
	for _, e := range c.stream.entries {
		passedUnseen := e.seq <= info.Delivered.StreamSeq && len(c.deliveriesBySeq[e.seq]) == 0
		if passedUnseen && c.isRequired(e, info.answeredAt) {
			missing = append(missing, e)
		}
	}
	if len(missing) > lost {
		c.require(consumerSkipped.as("never-delivered"), false, ops(missing[0].publish, info.call),
			"%v never delivered %d {message|messages} from sequence %d on, and only %d {delivery|deliveries} {was|were} lost "+
				"on {its|their} way.", c,
			len(missing), missing[0].seq, lost)
	}
}

// checkAckCounts checks num_ack_pending and num_redelivered, given the number of lost deliveries.
func (c *consumer) checkAckCounts(info consumerInfo, lost int) {
	unacked := map[uint64]bool{} // by stream sequence
	for _, d := range c.deliveries {
		if d.consumerSeq <= info.Delivered.ConsumerSeq && c.confirmedAck(d.seq, info.applied) == nil {
			unacked[d.seq] = true
		}
	}
	c.require(consumerMiscounted.as("ack-pending-high"), info.AckPending <= len(unacked)+lost, ops(info.call),
		"%v has a num_ack_pending of %d, but at most %d {message|messages} {lacks its|lack their} ack.", c, info.AckPending,
		len(unacked)+lost)
	// A message that has reached max_deliver may still count as redelivered, but no longer awaits an ack.
	plausible := info.Redelivered <= info.AckPending || c.ever((*consumerConfig).HasMaxDeliver)
	c.require(consumerMiscounted.as("redelivered-high"), plausible, ops(info.call),
		"%v has a num_redelivered of %d, but awaits only %d {ack|acks}.", c, info.Redelivered, info.AckPending)
}

// checkProgress checks that the consumer responded during the audit, and that it did not stop
// delivering while messages were pending or due for redelivery.
func (c *consumer) checkProgress() {
	infoCalls := c.calls[apiConsumerInfo]
	if len(infoCalls) == 0 || infoCalls[len(infoCalls)-1].Invoke < c.auditStart {
		return
	}
	lastCall := infoCalls[len(infoCalls)-1]
	last, answered := c.lastAuditInfo()
	reportedMissing := lastCall.errCode == errNoConsumer || lastCall.errCode == errNoStream // other rules cover that
	if proof := c.proofOfExistence(span(lastCall.Invoke, lastCall.Complete)); proof != nil && !reportedMissing {
		// The last request may fail, provided that one succeeded shortly before.
		c.require(consumerStalled.as("no-info"), answered && last.answeredAt > lastCall.Invoke-semantics.AuditStall,
			ops(proof, lastCall),
			"%v does not describe itself after the faults: %s.", c, quote(cmp.Or(lastCall.errText, lastCall.Err)))
	}
	if answered && !last.Config.ReplaysOriginal() {
		c.checkStillDelivering(last)
	}
}

// checkStillDelivering checks that the consumer had not fallen silent by last, the audit's last info, unless it had
// nothing to deliver.
func (c *consumer) checkStillDelivering(last consumerInfo) {
	// Silence counts from the audit's first info or from the last delivery, whichever is later.
	quietSince := c.firstAuditInfo().answeredAt
	if n := len(c.deliveries); n > 0 {
		quietSince = max(quietSince, c.deliveries[n-1].sent.To)
	}
	silent := last.Invoke-quietSince >= semantics.AuditStall
	// With the flow control ack policy, redelivery is left to the client.
	awaitsAcks := last.Config.AwaitsAcks() && last.AckPending > 0
	windowFull := last.Config.MaxAckPending > 0 && last.AckPending >= last.Config.MaxAckPending
	onlyRedelivers := awaitsAcks && (last.Pending == 0 || windowFull)
	// Silence proves nothing if the audit did not last until well after the redeliveries were due.
	if silent && onlyRedelivers && last.Invoke < c.redeliveryDueBy(last.Config, quietSince)+semantics.AuditStall/2 {
		c.report.NotExamined = append(c.report.NotExamined,
			fmt.Sprintf("Whether %s redelivers: its ack wait is longer than the audit.", c.name))
		return
	}
	c.require(consumerStalled.as("no-delivery"), last.Pending == 0 || !silent, ops(last.call),
		"%v delivers nothing more, although it has %d {message|messages} pending.", c, last.Pending)
	// The stream may no longer have the unacknowledged messages if its past is unknown: after a restore, a deletion that
	// may have failed, or a fault that may have destroyed its data.
	overdue := silent && awaitsAcks && last.Pending == 0 && !c.stream.mayHaveUnknownPast
	c.require(consumerStalled.as("no-redelivery"), !overdue, ops(last.call),
		"%v awaits %d {ack|acks}, but does not deliver {its message|their messages} again.", c, last.AckPending)
}

// redeliveryDueBy returns the time by which every unacknowledged message that was delivered by the
// given time is due for redelivery, including nak delays.
func (c *consumer) redeliveryDueBy(config *consumerConfig, delivered int64) int64 {
	_, wait := config.AckWaitRange()
	due := delivered + wait
	for _, acks := range c.acks {
		if asked := acks[len(acks)-1].earliestRedelivery(); asked != forever {
			due = max(due, asked)
		}
	}
	return due
}

// checkDisjointFilters checks that two consumers of a work queue have no subject in common.
func (c *consumer) checkDisjointFilters(o *consumer) {
	mine, found := c.lastAuditInfo()
	other, foundOther := o.lastAuditInfo()
	if found && foundOther && !c.stream.mayHaveUnknownPast && isWorkQueue(c.stream.configs.at(forever)) {
		c.require(queueShared, !mine.Config.FiltersOverlap(other.Config), ops(mine.call, other.call),
			"%v shares subjects with the consumer %s [%s].", c, o.name, o.describe(forever))
	}
}
