package ledger

import (
	"cmp"
	"sort"

	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file decides which messages a JetStream consumer had to deliver in a recorded test run. Package check
// reports such a message if it never arrived. To avoid false positives, a message is required only if no
// execution that fits the recording can explain its absence.
//
// The decision builds on three narrower questions:
//
//	MustSelect     did the consumer exist, with filters and a start position that include the message?
//	MustRedeliver  would it have sent the message again, had a fault lost the delivery in transit?
//	deliveredPast  did it deliver later messages at a time when this one had to come first?
//
// HadToDeliver combines them. For example, a consumer delivers sequences 4 and 6, but never 5, which the
// stream held and the filters match. Without a fault, 5 is required. If a node was killed just then, 5 may
// have been lost in transit. It is then required only if the consumer must redeliver it, which is not so with
// the ack policy "none".
//
// An [Entry] is one message of the stream. Before its KeptUntil, only work-queue or interest retention can have
// removed it. An unstable period is the time around a fault or restart, in which a deposed leader may respond.
// Configs has every configuration that may have applied at each time: Always tests all of them, and fails if the
// consumer may not have existed, whereas Ever tests any. Times are nanoseconds on the history's clock.
//
// "The end" is c.WaitedUntil, when the clients gave up waiting for messages. c.State is the consumer's info at that
// time, or nil if the consumer no longer existed.

// MaySelect reports whether the consumer may have selected a subject at some time of a span.
func (c *Consumer) MaySelect(subject string, during Span) bool {
	return c.Configs.Ever(during, func(cfg *consumerConfig) bool { return cfg.MaySelect(subject) })
}

// MustSelect reports whether the consumer certainly existed and selected an entry, from when the entry
// was stored until the given time.
func (c *Consumer) MustSelect(e *Entry, until int64) bool {
	s := c.Stream
	from := e.Stored.From
	createdAt := max(c.createdBefore, c.RenewedAt) // RenewedAt is when a reader recreated an ephemeral consumer
	// A consumer that is newer than the entry need only exist from its creation on, if its deliver policy
	// includes the entry. That is not safe with work-queue or interest retention, which may have removed the
	// entry before.
	createdMeanwhile := e.Stored.From <= createdAt && createdAt < until
	if createdMeanwhile && c.policyIncludes(e) && !s.Configs.Ever(since(from), (*streamConfig).RemovesOnAck) {
		from = createdAt + 1
	}
	seq := max(e.Seq, e.minSeq) // a lower bound if no client saw the sequence
	return c.Configs.Always(span(from, max(from, until)), func(cfg *consumerConfig) bool {
		return cfg.Selects(e.Subject) && seq >= cfg.StartSeq && s.isAfterWallTime(e.Stored.From, cfg.StartTime)
	})
}

// HadToDeliver reports whether it is a violation that an entry never arrived.
func (c *Consumer) HadToDeliver(e *Entry) bool {
	if !e.SurelyStored {
		return false
	}
	lastSeqAtEnd := c.Stream.Final.Last
	if e.Stored.To > c.WaitedUntil && e.Seq > lastSeqAtEnd {
		return false // it may have been stored after the clients stopped waiting
	}
	// With headers_only, a message that no test client sent (IsForeign) can be identified only through the read-back, the
	// final read of the stream. If it is not there, it may have arrived unrecognised.
	if IsForeign(e.Value) && c.Configs.Latest().HeadersOnly && !e.InReadBack {
		return false
	}
	finished := c.WhyUnfinished() == ""
	belowAckFloor := c.State != nil && 0 < e.Seq && e.Seq <= c.State.AckFloor
	heldAtEnd := e.KeptUntil > c.WaitedUntil
	hadTime := finished || belowAckFloor
	if hadTime && heldAtEnd && c.MustSelect(e, c.WaitedUntil) && c.MustRedeliver(e) {
		return true // the consumer had time for it, and redeliveries make up for any fault
	}
	if c.deliveredPast(e) {
		return true
	}
	// Even if no later message arrived, a finished consumer had to deliver e unless a fault interfered.
	return finished && c.deliverableThroughout(e, c.passedDuring[e])
}

// findPassed fills c.passedDuring. First deliveries are sent in stream order, so the consumer moved past an
// entry that never arrived between the first deliveries of its neighbours. For example, if 4 arrived at 10s
// and 6 at 12s, it passed 5 between 10s and 12s. The span starts [semantics.InTransit] earlier, because a
// message is sent before it arrives. If no later entry arrived, the span ends at c.WaitedUntil.
func (c *Consumer) findPassed() {
	var missing []*Entry // the entries since the previous neighbour
	var previousAt int64 // when that neighbour arrived; 0 if there is none
	passMissing := func(nextAt int64) {
		for _, e := range missing {
			earliest := cmp.Or(previousAt, nextAt)
			earliest = max(earliest, e.Stored.From) // e cannot be passed before it is stored
			// Different clients may receive the neighbours out of order, so previousAt can be after nextAt.
			earliest = min(earliest, nextAt)
			c.passedDuring[e] = span(earliest-semantics.InTransit, max(previousAt, nextAt))
		}
		missing = nil
		previousAt = nextAt
	}
	for _, e := range c.Stream.Entries {
		switch deliveries := c.ByEntry[e]; {
		case len(deliveries) == 0:
			missing = append(missing, e)
		case deliveries[0].Count <= 1 && c.Stream.hasKnownPosition(e): // a redelivery says nothing about the order
			passMissing(deliveries[0].At)
		}
	}
	passMissing(c.WaitedUntil)
}

// deliverableThroughout reports whether nothing can have kept the consumer from delivering an entry during a
// span: the cluster was stable, the stream held the entry, and the consumer selected it.
func (c *Consumer) deliverableThroughout(e *Entry, during Span) bool {
	return e.KeptUntil > during.To && c.MustSelect(e, during.To) && !c.Stream.Unstable(during)
}

// deliveredPast reports whether the consumer delivered later messages while it had to deliver e first, and never
// delivered e. It does not matter whether a limit has removed e since.
func (c *Consumer) deliveredPast(e *Entry) bool {
	passed, missing := c.passedDuring[e]
	if !missing || passed.To >= c.WaitedUntil {
		return false // e arrived, or no later message did
	}
	if c.deliverableThroughout(e, passed) {
		return true
	}
	// A fault may have lost the delivery. After a whole ack wait without faults, its redelivery is due, and
	// redeliveries precede new messages. So a first delivery that was sent after that time has overtaken e.
	var longestAckWait int64
	for _, v := range c.Configs.since(e.Stored.From) {
		_, longest := v.config.AckWaitRange()
		longestAckWait = max(longestAckWait, longest)
	}
	stable := c.Stream.unstable.FirstGap(passed.To, saturatingAdd(longestAckWait, semantics.InTransit))
	i := sort.Search(len(c.Deliveries), func(i int) bool { return c.Deliveries[i].At > stable.To })
	for _, d := range c.Deliveries[i:] {
		if d.Count == 1 && c.sentAfter(d) > stable.To {
			return c.MustRedeliver(e) && c.deliverableThroughout(e, span(stable.From, d.At+semantics.InTransit))
		}
	}
	return false
}

// SkippedByConsumer reports whether some consumer delivered later messages instead of an entry while the stream had
// to hold it. It ignores consumers that may have had unrecorded deliveries.
func (s *Stream) SkippedByConsumer(e *Entry) bool {
	for _, c := range s.Consumers {
		c.Load()
		neverArrived := c.responses[e].arrivedAt == 0 && !c.ByValue[e.Value]
		if e.SurelyStored && c.fullyObserved() && neverArrived && c.deliveredPast(e) {
			return true
		}
	}
	return false
}

// MustRedeliver reports whether the consumer must redeliver an unacked entry more often than faults can
// have lost its deliveries.
func (c *Consumer) MustRedeliver(e *Entry) bool {
	from := max(e.Stored.From, c.createdBefore+1, c.RenewedAt+1)
	return c.Configs.Always(since(from), func(cfg *consumerConfig) bool { return c.mustRedeliverUnder(cfg, e) })
}

// mustRedeliverUnder is [Consumer.MustRedeliver] for one configuration. It assumes that each unstable period loses
// one delivery, plus one for each ack wait that fits into the period.
func (c *Consumer) mustRedeliverUnder(cfg *consumerConfig, e *Entry) bool {
	// With the ack policy "all", the ack of a later message also covers a lost one.
	if cfg.AckPolicy != semantics.AckExplicit || !c.survivesCrashes(cfg, e) {
		return false
	}
	shortestAckWait, _ := cfg.AckWaitRange()
	mayBeLost := int64(0)
	for _, period := range c.Stream.unstable.Spans {
		if period.To >= e.Stored.From {
			exposed := min(period.To, c.WaitedUntil) - max(period.From, e.Stored.From) // the part in which e was waiting
			mayBeLost += 1 + exposed/shortestAckWait
		}
	}
	return cfg.MaxDeliver <= 0 || int64(cfg.MaxDeliver) > mayBeLost
}

// survivesCrashes reports whether the consumer must still deliver an entry after a crash: either it
// cannot have lost its state, or its deliver policy would include the entry again.
func (c *Consumer) survivesCrashes(cfg *consumerConfig, e *Entry) bool {
	if c.hasDurableState(cfg) || cfg.DeliverPolicy == semantics.DeliverAll || !c.Stream.Unstable(since(e.Stored.From)) {
		return true
	}
	return cfg.DeliverPolicy == c.Configs.Latest().DeliverPolicy && c.policyIncludes(e)
}

// hasDurableState reports whether the consumer's state survives a node crash, which takes replicated file
// storage. It does not refer to durable_name.
func (c *Consumer) hasDurableState(cfg *consumerConfig) bool {
	// On a stream with limits retention, an ephemeral consumer has one replica by default.
	defaultsToOne := c.ephemeral() && !c.Stream.Configs.Latest().RemovesOnAck()
	singleReplica := cfg.Replicas == 1 || cfg.Replicas == 0 && defaultsToOne
	return !cfg.Memory && !singleReplica &&
		!c.Stream.Configs.Ever(wholeRun, func(s *streamConfig) bool { return s.Replicas <= 1 })
}

// WhyUnfinished returns why the consumer need not have delivered everything at the end. It returns "" if
// there is no such reason.
func (c *Consumer) WhyUnfinished() string {
	if c.State == nil {
		// If no client deleted the consumer, Configs still has a configuration for it.
		if c.Configs.Latest().InactiveThreshold > 0 && c.Configs.Always(since(c.WaitedUntil), AnyConfig) {
			return "the server has deleted it after its inactive_threshold"
		}
		return ""
	}
	n := len(c.Deliveries)
	deliveredRecently := n > 0 && c.WaitedUntil-c.Deliveries[n-1].At < semantics.ConsumerStall
	switch {
	case c.State.Paused:
		return "it was paused at the end"
	case c.State.Pending > 0 && deliveredRecently:
		return "it was still delivering when the test stopped waiting"
	case c.State.AckPending > 0 && c.mayAwaitRedelivery():
		return "its ack_wait was not over when the time was up"
	}
	return ""
}

// mayAwaitRedelivery reports whether an ack wait may still have been running at the end: a test client had
// recently left a delivery unsettled, or a recent fault may have lost one.
func (c *Consumer) mayAwaitRedelivery() bool {
	_, longestAckWait := c.Configs.Latest().AckWaitRange()
	if c.leftUnsettledSince(c.WaitedUntil - longestAckWait - semantics.ConsumerStall) {
		return true
	}
	periods := c.Stream.unstable.Spans
	if len(periods) == 0 {
		return false
	}
	stableFrom := periods[len(periods)-1].To // forever if the cluster never recovered, which is no excuse
	return stableFrom < forever && saturatingAdd(stableFrom, longestAckWait) > c.WaitedUntil
}

// leftUnsettledSince reports whether a test client left a delivery unsettled at or after t.
func (c *Consumer) leftUnsettledSince(t int64) bool {
	return c.lastUnsettledAt > 0 && c.lastUnsettledAt >= t
}
