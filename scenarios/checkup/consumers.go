package checkup

import (
	"cmp"
	"slices"
	"time"
)

// This file checks each consumer of a live cluster against its stream. A single reading cannot tell a stuck
// consumer from a busy one, so the checks compare two snapshots, about two seconds apart (see invariant.go). Each
// check receives a consumerView, in which c is the consumer now and c.was is the consumer in the previous snapshot.
//
// A check returns violations, each with advice and evidence. STREAM and CONSUMER in the advice are replaced by
// names. A violation has its check's severity, unless demoteToWarningIf lowers it to a warning.
//
// Note that Delivered.Consumer counts deliveries, including redeliveries, whereas Delivered.Stream is the stream
// sequence that the consumer has advanced to.

const (
	stallThreshold  = 5 * time.Second // how long a busy server may take to deliver or store a message
	maxPullInterval = time.Minute     // how long a polling client may pause between two pull requests
)

// consumerChecks are this file's entries in the table of checks.
var consumerChecks = []check{
	{
		id: "consumer-ahead", needs: accountAccess, mayBeTransient: true,
		judge:    forEachConsumer(consumerAhead),
		severity: Critical, problem: "Consumers are ahead of their stream: they will skip the next messages",
	},
	{
		id: "consumer-stalled", needs: accountAccess, mayBeTransient: true,
		judge:    forEachConsumer(notDelivering, notRedelivering),
		severity: Critical, problem: "Consumers deliver nothing, although they have pending messages and waiting clients",
	},
	{
		id: "ack-window-full", needs: accountAccess, mayBeTransient: true,
		judge:    forEachConsumer(ackWindowFull),
		severity: Critical, problem: "Consumers are stuck at max_ack_pending: they deliver no new messages",
	},
	{
		id: "consumer-skipped", needs: accountAccess, mayBeTransient: true,
		judge:    forEachConsumer(removedBeforeDelivery, tooFewDeliveries),
		severity: Warning, problem: "Consumers have missed messages",
	},
	{
		id: "consumer-miscounts", needs: accountAccess, mayBeTransient: true,
		judge:    forEachConsumer(consumerMiscounts),
		severity: Warning, problem: "Consumer counters do not match the state of their stream",
	},
	{
		id: "consumer-idle", needs: accountAccess, mayBeTransient: true,
		judge:    forEachConsumer(consumerIdle),
		severity: Note, problem: "Messages are waiting for consumers that are paused or have no client",
	},
}

// filters returns the consumer's filter subjects, or nothing if it has no filter.
func (c *consumerConfig) filters() []string {
	if c.Filter != "" && c.Filter != ">" {
		return []string{c.Filter}
	}
	return c.Filters
}

// throttled reports whether the consumer may hold messages back on purpose.
func (c consumerView) throttled() bool {
	return c.Paused || c.was.Paused || c.Config.ReplayPolicy == "original" || c.Config.RateLimit > 0 ||
		cmp.Or(c.Config.PriorityPolicy, "none") != "none"
}

// hasClient reports whether a pull request is waiting or a push subscriber is bound.
func (c *consumerInfo) hasClient() bool { return c.Waiting > 0 || c.PushBound }

func (c *consumerInfo) atMaxAckPending() bool {
	return c.Config.MaxAckPending > 0 && c.AckPending >= c.Config.MaxAckPending
}

// maxAckWait returns the longest time until a redelivery, unless a nak asks for a longer delay.
func (c *consumerConfig) maxAckWait() time.Duration {
	return slices.Max(append([]time.Duration{c.AckWait}, c.BackOff...))
}

// minUndelivered returns a lower bound on the number of messages that the consumer has yet to
// deliver. It is computed from the stream's state, independently of the server's pending count.
// Only messages that were already stored in the previous snapshot count, and every hole (a deleted
// sequence within the stream) is assumed to lie ahead of the consumer. The result is 0 if a filter or
// the deliver policy makes the number unknowable.
func (c consumerView) minUndelivered() uint64 {
	started := c.Config.DeliverPolicy == "all" || c.Delivered.Consumer > 0
	if !started || c.Config.DeliverPolicy == "last_per_subject" || !c.stream.Config.coveredBy(c.Config.filters()) {
		return 0
	}
	// For example, if the stream ended at 100 and has 5 holes, a consumer at 80 has at least 15 to go.
	doneUpTo := max(c.Delivered.Stream, c.stream.State.firstSeq()-1) // delivered, or no longer stored
	return subOrZero(c.stream.was.State.Last, doneUpTo+c.stream.State.interiorDeletes())
}

// reloadAdvice returns advice on how to make the consumer reload its state.
func (c consumerView) reloadAdvice() string {
	if c.Group != nil && len(c.Group.Peers) > 0 {
		return "elect another consumer leader: `nats consumer cluster step-down STREAM CONSUMER`"
	}
	return "restart the server that `nats consumer info STREAM CONSUMER` shows, unless that server has memory streams"
}

// consumerAhead finds a consumer whose position was beyond the end of its stream in both snapshots.
// The stream replica on the consumer leader's server also counts as the end, because the consumer
// reads from that replica. A consumer that is waiting for a future start sequence is allowed.
func consumerAhead(c consumerView) []violation {
	last := c.stream.State.Last
	positionNow := max(c.Delivered.Stream, c.AckFloor.Stream)
	positionBefore := max(c.was.Delivered.Stream, c.was.AckFloor.Stream)
	reached := min(positionNow, positionBefore) // in both snapshots
	if c.Group != nil && c.stream.replicaOn(c.Group.Leader) != nil {
		last = max(last, c.stream.replicaOn(c.Group.Leader).State.Last)
	}
	awaitingStart := reached < c.Config.StartSeq && c.Delivered.Consumer == 0
	if reached <= last || awaitingStart {
		return nil
	}
	return newViolations(
		"the stream lost its newest messages or its sequence was reset; back it up (`nats stream backup STREAM DIR`), "+
			"then recreate CONSUMER", "it is at sequence %d, but the stream ends at %d", reached, last)
}

// clientsStarved reports whether clients were waiting in both snapshots and the consumer, although
// not throttled, had no delivery and no ack in between.
func (c consumerView) clientsStarved() bool {
	return c.hasClient() && c.was.hasClient() && c.sameProgress(c.was) && !c.throttled()
}

// notDelivering finds a consumer that has new messages, waiting clients and room for more unacked
// messages, but has delivered nothing for stallThreshold.
func notDelivering(c consumerView) []violation {
	reportedPending := min(c.Pending, c.was.Pending)    // in both snapshots
	pending := max(reportedPending, c.minUndelivered()) // the server's count may be too low
	if pending == 0 || !c.clientsStarved() || c.atMaxAckPending() || c.timeSince(c.Delivered.ActiveAt) < stallThreshold {
		return nil
	}
	// The server pauses a push consumer until its client answers flow control, so the client may be at fault.
	if c.Config.FlowControl {
		return asWarnings(newViolations(
			"check that the client of CONSUMER is reading messages and is allowed to publish to $JS.FC.>",
			"%s waiting for the client's flow control reply", count(pending, "message is", "messages are")))
	}
	// If the stream's state does not confirm that messages are waiting, as with a filter, the only
	// fault may be the server's pending count.
	countMayBeWrong := c.stream.State.Msgs == 0 || c.minUndelivered() == 0 && c.stream.State.removed() > 0
	return demoteToWarningIf(countMayBeWrong,
		newViolations(c.reloadAdvice(), "%s pending after sequence %d", count(pending, "message is", "messages are"),
			c.Delivered.Stream))
}

// notRedelivering finds a consumer whose unacked messages are long overdue for redelivery. This is
// only a warning, because the delay of a nak is not visible in the consumer info.
func notRedelivering(c consumerView) []violation {
	idle := c.timeSince(c.lastActive())
	// A consumer at max_ack_pending is left to ackWindowFull. maxPeerSilence (30 s) is a margin against false
	// positives.
	if c.AckPending == 0 || c.atMaxAckPending() || !c.clientsStarved() || idle < c.Config.maxAckWait()+maxPeerSilence {
		return nil
	}
	return asWarnings(newViolations("unless clients asked for this delay with a nak, "+c.reloadAdvice(),
		"%s not been redelivered for %s; the ack wait is %s",
		count(c.AckPending, "unacknowledged message has", "unacknowledged messages have"), short(idle),
		short(c.Config.maxAckWait())))
}

// ackWindowFull finds a consumer that is stuck at max_ack_pending. A slow client also keeps its
// consumer at the limit, so the consumer is reported only if neither its ack floor nor its
// delivered sequence has moved.
func ackWindowFull(c consumerView) []violation {
	stayedFull := c.atMaxAckPending() && c.was.atMaxAckPending()
	moved := c.AckFloor != c.was.AckFloor || c.Delivered.Stream != c.was.Delivered.Stream
	if !stayedFull || moved || c.Pending == 0 || c.Paused {
		return nil
	}
	sinceAck := c.timeSince(c.AckFloor.ActiveAt)
	ackWait := c.Config.maxAckWait()
	withinAckWait := c.Redelivered == 0 && c.timeSince(c.Delivered.ActiveAt) < ackWait
	oneAtATime := c.Config.MaxAckPending == 1
	// With max_ack_pending 1 the window is full whenever a handler runs, so allow the longer maxPeerSilence (30 s).
	ackedLately := c.AckFloor.ActiveAt > 0 && (sinceAck < stallThreshold || oneAtATime && sinceAck < maxPeerSilence)
	if withinAckWait && ackedLately {
		return nil
	}
	inUse := c.hasClient() || c.Delivered.Consumer > c.was.Delivered.Consumer
	// This is critical only if clients are present and have not acked for longer than the ack wait.
	mayBeHarmless := withinAckWait || !inUse || sinceAck < ackWait+stallThreshold
	return demoteToWarningIf(mayBeHarmless,
		newViolations("find out why the clients do not acknowledge messages (`nats consumer info STREAM CONSUMER`); if "+
			"some messages always fail, set max_deliver to stop redelivering them",
			"%d of %d unacknowledged, no ack for %s, ack floor at %d, %d more pending",
			c.AckPending, c.Config.MaxAckPending, short(sinceAck), c.AckFloor.Stream, c.Pending))
}

// removedBeforeDelivery finds a consumer whose next messages were removed by a stream limit. It
// ignores filtered consumers, for which those messages may not have been meant, and streams in
// which newer messages replace older ones by design.
func removedBeforeDelivery(c consumerView) []violation {
	cfg := &c.stream.Config
	missed := subOrZero(c.stream.was.State.firstSeq(), c.Delivered.Stream+1)
	limited := cfg.MaxAge > 0 || cfg.Discard != "new" && (cfg.MaxMsgs > 0 || cfg.MaxBytes > 0)
	replacesMessages := cfg.MaxMsgsPer > 0 || cfg.AllowRollup
	started := c.Delivered.Consumer > 0
	if missed == 0 || !limited || !started || replacesMessages || !cfg.coveredBy(c.Config.filters()) {
		return nil
	}
	return newViolations("add clients to CONSUMER so that it keeps up, or raise the stream's limits: "+
		"`nats stream edit STREAM`",
		"the stream removed %s after sequence %d", count(missed, "undelivered message", "undelivered messages"),
		c.Delivered.Stream)
}

// tooFewDeliveries finds an unfiltered consumer that has advanced past more stored messages than it
// has made deliveries.
func tooFewDeliveries(c consumerView) []violation {
	st := c.stream.State
	// passed is a lower bound on the stored messages up to the consumer's position: every hole is
	// assumed to lie in that range.
	position := min(c.was.Delivered.Stream, c.Delivered.Stream)
	passed := subOrZero(position+1, st.firstSeq()+st.interiorDeletes())
	aheadOfStream := c.Delivered.Stream > st.Last // left to consumerAhead
	if c.Config.DeliverPolicy != "all" || passed <= c.Delivered.Consumer || aheadOfStream {
		return nil
	}
	if !c.stream.Config.coveredBy(c.Config.filters()) { // the filters may exclude some messages
		return nil
	}
	return newViolations("unless CONSUMER was reset or its filter was changed, read the missed messages with a new "+
		"consumer: `nats consumer add STREAM`", "it has advanced past %s, but made only %s",
		count(passed, "message", "messages"), count(c.Delivered.Consumer, "delivery", "deliveries"))
}

// consumerMiscounts finds an idle consumer whose counters contradict each other or the stream's
// state.
func consumerMiscounts(c consumerView) []violation {
	st := c.stream.State
	if !c.sameProgress(c.was) || c.Delivered.Stream > st.Last {
		return nil
	}
	maxPending := min(st.Msgs, st.Last-c.Delivered.Stream)
	moreAcksThanMessages := c.AckPending > 0 && uint64(c.AckPending) > st.Msgs
	switch {
	case c.AckFloor.Stream > c.Delivered.Stream || c.AckFloor.Consumer > c.Delivered.Consumer:
		return newViolations(c.reloadAdvice(), "its ack floor (delivery %d, sequence %d) is ahead of its %s",
			c.AckFloor.Consumer, c.AckFloor.Stream, c.describeProgress())
	case !c.stream.unchanged() || c.Pending != c.was.Pending:
		return nil // the cases below compare counters that were read at different moments
	case c.Pending > maxPending:
		return newViolations(c.reloadAdvice(), "it reports %s, but the stream has at most %d for it",
			count(c.Pending, "pending message", "pending messages"), maxPending)
	case c.Pending < c.minUndelivered() && !c.throttled():
		return newViolations(c.reloadAdvice(),
			"it reports %s, but the stream has at least %d for it", count(c.Pending, "pending message", "pending messages"),
			c.minUndelivered())
	case moreAcksThanMessages && c.timeSince(c.Delivered.ActiveAt) > c.Config.maxAckWait():
		return newViolations(c.reloadAdvice(), "it is waiting for %s, but the stream has only %s",
			count(c.AckPending, "ack", "acks"), count(st.Msgs, "message", "messages"))
	}
	return nil
}

// consumerIdle finds a consumer that has pending messages and is paused or has no client.
func consumerIdle(c consumerView) []violation {
	hadNoClient := !c.hasClient() && !c.was.hasClient()
	inactive := c.sameProgress(c.was) && c.timeSince(c.lastActive()) > maxPullInterval
	switch {
	case c.Pending == 0:
	case c.Paused:
		return newViolations("resume the consumer: `nats consumer resume STREAM CONSUMER`", "paused until %v, with %s",
			c.Config.PauseUntil, count(c.Pending, "pending message", "pending messages"))
	case hadNoClient && inactive && c.was.Pending > 0:
		return newViolations("start or restart the clients of CONSUMER", "no client is requesting messages, and %s pending",
			count(c.Pending, "message is", "messages are"))
	}
	return nil
}
