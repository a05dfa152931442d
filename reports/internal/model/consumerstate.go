package model

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// The rules for consumers.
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
		consumerMiscounted}
}

// consumerInfo is a consumer's description of itself.
type consumerInfo struct {
	*call `json:"-"`

	Config      *consumerConfig `json:"config"`
	Delivered   sequences       `json:"delivered"`
	Floor       sequences       `json:"ack_floor"`
	AckPending  int             `json:"num_ack_pending"`
	Redelivered int             `json:"num_redelivered"`
	Pending     int             `json:"num_pending"`
}

type sequences struct {
	Number uint64 `json:"consumer_seq"`
	Seq    uint64 `json:"stream_seq"`
}

func (i consumerInfo) idle() bool { return i.Pending == 0 && i.AckPending == 0 && !i.Config.Paced() }

func (c *consumer) findInfos() {
	for _, x := range c.calls[apiConsumerInfo] {
		if i, ok := answer[consumerInfo](x); ok && i.Config != nil && x.effect == yes {
			i.call = x
			c.infos = append(c.infos, i)
		}
	}
}

// lastInfo returns the last of the audit.
func (c *consumer) lastInfo() (consumerInfo, bool) {
	if n := len(c.infos); n > 0 && c.infos[n-1].Invoke >= c.audit {
		return c.infos[n-1], true
	}
	return consumerInfo{}, false
}

func (s *stream) judgeConsumers() {
	for n, c := range s.consumers {
		c.findLast()
		c.judgeExistence()
		c.judgeDeliveries()
		for _, i := range c.infos {
			c.judgeInfo(i)
		}
		c.judgeProgress()
		c.judgeReplicas()
		for _, o := range s.consumers[:n] {
			c.judgePartition(o)
		}
	}
}

// judgeExistence looks at all calm answers that say whether the consumer exists.
func (c *consumer) judgeExistence() {
	for _, x := range c.calls[apiConsumerInfo] {
		if x.calm && (x.effect == yes || x.code == errNoConsumer) {
			c.judgePresence(x.effect == yes, span(x.Invoke, x.answered), "its info", x)
		}
	}
	for _, x := range c.stream.calls {
		if x.api != apiConsumerNames || !x.calm {
			continue
		}
		page, understood := request[struct{ Offset int }](x)
		if list, ok := answer[struct{ Consumers []string }](x); ok && understood && page.Offset == 0 {
			c.judgePresence(slices.Contains(list.Consumers, c.name), x.Span, "the list of names", x)
		}
	}
}

func (c *consumer) judgePresence(present bool, during Span, witness string, x *call) {
	if by := c.creator(c.lately(during)); by != nil {
		c.demand(consumerLost, present, ops(by, x), "%v is gone according to %s, although nothing deleted it.", c, witness)
	}
	if by := c.deleter(during); by != nil {
		c.demand(consumerReturned, !present, ops(by, x), "%v exists according to %s, although it was deleted.", c, witness)
	}
}

func (c *consumer) judgeInfo(i consumerInfo) {
	if c.vague {
		return
	}
	c.judgeFloor(i)
	if !i.calm {
		return
	}
	c.demand(consumerChanged, c.configs.ever(i.Span, i.Config.Grants), ops(i.call),
		"%v has a configuration that it was not last given: %v.", c, i.Config)
	c.judgePosition(i)
	// A push consumer is at rest only at the first info of the audit, before it gets a subscriber.
	first := slices.IndexFunc(c.infos, func(o consumerInfo) bool { return o.Invoke >= c.audit })
	if i.Invoke >= c.audit && (!i.Config.Pushes() || c.infos[first].call == i.call) {
		c.judgePending(i)
		c.judgeBooks(i)
	}
}

// judgeFloor demands an ack for all that the consumer has put behind it. A stale answer must keep
// to that too.
func (c *consumer) judgeFloor(i consumerInfo) {
	last, _ := c.lastInfo()
	done := i.call == last.call && i.idle()
	hint := ""
	for _, e := range slices.Backward(c.stream.entries) {
		if e.seq <= i.Floor.Seq && e.removed.From <= i.To {
			hint = " A later message may have been removed."
		}
		passed := e.seq <= i.Floor.Seq || done && e.stored.To < c.audit
		inStream := e.stored.To != forever && i.To < e.removed.From
		if !passed || !inStream || !c.owes(e, i.To) {
			continue
		}
		if !c.demand(consumerSkipped, c.released(e, i.To) <= i.To || c.mayGiveUp(e, i), ops(e.by, i.call),
			"%v is done with sequence %d, which no client has acknowledged; it was delivered %d times.%s", c, e.seq,
			len(c.bySeq[e.seq]), hint+c.stream.overdue(e, i.To)) {
			return
		}
	}
}

// judgePosition demands that the consumer knows of earlier deliveries and acks.
func (c *consumer) judgePosition(i consumerInfo) {
	before := c.lately(i.Span)
	for _, d := range slices.Backward(c.deliveries) {
		if !d.sent.Before(before) || !c.counts(span(d.sent.From, i.To)) {
			continue
		}
		c.demand(consumerRewound, i.Delivered.Number >= d.number && i.Delivered.Seq >= d.seq, []*history.Op{d.op, i.Op},
			"%v says that it has delivered up to sequence %d, after it had delivered %d.", c, i.Delivered.Seq, d.seq)
		if by := c.confirmed(d.seq, before); by != nil && i.Invoke >= c.audit && i.AckPending == 0 &&
			!c.ever((*consumerConfig).GivesUp) {
			c.demand(consumerRewound, i.Floor.Seq >= d.seq, ops(by, i.call),
				"%v awaits no ack, but its ack floor %d is below the acknowledged sequence %d.", c, i.Floor.Seq, d.seq)
		}
		return
	}
}

// judgePending compares num_pending with the entries, if all of them are known.
func (c *consumer) judgePending(i consumerInfo) {
	if c.stream.open <= i.To || i.Config.DeliverPolicy == semantics.DeliverLastPerSubject && c.starts[0].Invoke < c.audit {
		return
	}
	least, most, during := 0, 0, c.lately(i.Span)
	for _, e := range c.stream.entries {
		if e.seq > i.Delivered.Seq && e.may(during) && c.mayWant(e, during) {
			if most++; e.must(during) && c.owes(e, i.To) {
				least++
			}
		}
	}
	if i.Config.Paced() {
		least--
	}
	c.demand(consumerMiscounted, i.Pending >= least, ops(i.call),
		"%v has a num_pending of %d, but at least %d messages wait for it.", c, i.Pending, least)
	c.demand(consumerMiscounted, i.Pending <= most, ops(i.call),
		"%v has a num_pending of %d, but at most %d messages wait for it.", c, i.Pending, most)
}

// judgeBooks compares the consumer's counts with all its deliveries. Each of its sequences that no
// client saw may stand for one message.
func (c *consumer) judgeBooks(i consumerInfo) {
	if !c.counts(span(c.starts[0].Invoke, i.To)) || i.Config.Paced() {
		return
	}
	seen, unacked := map[uint64]bool{}, map[uint64]bool{}
	for _, d := range c.deliveries {
		if d.number <= i.Delivered.Number {
			if seen[d.number] = true; c.confirmed(d.seq, i.Span) == nil {
				unacked[d.seq] = true
			}
		}
	}
	lost := int(i.Delivered.Number) - len(seen)
	var missing []*entry
	for _, e := range c.stream.entries {
		if e.seq <= i.Delivered.Seq && len(c.bySeq[e.seq]) == 0 && e.stored.To != forever && i.To < e.removed.From &&
			c.owes(e, i.To) {
			missing = append(missing, e)
		}
	}
	if len(missing) > lost {
		c.demand(consumerSkipped, false, ops(missing[0].by, i.call),
			"%v never delivered %d messages from sequence %d on, and only %d deliveries were lost on their way.", c,
			len(missing), missing[0].seq, lost)
	}
	c.demand(consumerMiscounted, i.AckPending <= len(unacked)+lost, ops(i.call),
		"%v has a num_ack_pending of %d, but at most %d messages lack their ack.", c, i.AckPending, len(unacked)+lost)
	c.demand(consumerMiscounted, i.Redelivered <= i.AckPending || c.ever((*consumerConfig).GivesUp), ops(i.call),
		"%v has a num_redelivered of %d, but awaits only %d acks.", c, i.Redelivered, i.AckPending)
}

// judgeProgress demands that the audit got an answer, and could drain the consumer.
func (c *consumer) judgeProgress() {
	asked := c.calls[apiConsumerInfo]
	if len(asked) == 0 || asked[len(asked)-1].Invoke < c.audit {
		return
	}
	x := asked[len(asked)-1]
	last, answered := c.lastInfo()
	if by := c.creator(span(x.Invoke, x.Complete)); by != nil && x.code != errNoConsumer && x.code != errNoStream {
		c.demand(consumerStalled, answered && last.To > x.Invoke-semantics.WireStall, ops(by, x),
			"%v does not describe itself after the faults: %s.", c, cmp.Or(x.reason, x.Err))
	}
	if !answered || last.Config.Paced() {
		return
	}
	quiet := c.infos[slices.IndexFunc(c.infos, func(i consumerInfo) bool { return i.Invoke >= c.audit })].To
	if n := len(c.deliveries); n > 0 {
		quiet = max(quiet, c.deliveries[n-1].sent.To)
	}
	idle := last.Invoke-quiet >= semantics.WireStall
	// Flow control leaves redelivery to the client.
	awaits := last.Config.AwaitsAcks() && last.AckPending > 0
	windowFull := last.Config.MaxAckPending > 0 && last.AckPending >= last.Config.MaxAckPending
	onlyRedelivers := awaits && (last.Pending == 0 || windowFull)
	if idle && onlyRedelivers && last.Invoke < c.redeliversBy(last.Config, quiet)+semantics.WireStall/2 {
		c.report.NotExamined = append(c.report.NotExamined,
			fmt.Sprintf("Whether %s redelivers: its ack wait is longer than the audit.", c.name))
		return
	}
	c.demand(consumerStalled, last.Pending == 0 || !idle, ops(last.call),
		"%v delivers nothing more, although it has %d messages pending.", c, last.Pending)
	overdue := idle && awaits && last.Pending == 0 && !c.stream.inherits // one that began anew lacks the messages
	c.demand(consumerStalled, !overdue, ops(last.call),
		"%v awaits %d acks, but does not deliver their messages again.", c, last.AckPending)
}

// redeliversBy returns when all that was delivered by a time is due again.
func (c *consumer) redeliversBy(config *consumerConfig, delivered int64) int64 {
	_, wait := config.Waits()
	due := delivered + wait
	for _, acks := range c.acks {
		if asked := acks[len(acks)-1].redelivery(); asked != forever {
			due = max(due, asked)
		}
	}
	return due
}

// judgePartition compares the filters of two consumers of a work queue.
func (c *consumer) judgePartition(o *consumer) {
	mine, found := c.lastInfo()
	other, foundOther := o.lastInfo()
	if found && foundOther && !c.stream.inherits && c.stream.configs.at(forever).Retention == semantics.WorkQueue {
		c.demand(queueShared, !mine.Config.Collides(other.Config), ops(mine.call, other.call),
			"%v shares subjects with the consumer %s [%s].", c, o.name, o.brackets(forever))
	}
}
