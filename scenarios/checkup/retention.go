package checkup

import (
	"fmt"
	"slices"
	"time"
)

// This file checks that streams keep and remove the messages that their limits and retention policy
// say they should. Work queue and interest streams remove a message once it is acked, so their
// contents can be reconciled with their consumers' counters: a surplus means stranded messages, and
// a deficit means messages that were dropped without a delivery.
//
// The checks compare two snapshots of the cluster, taken secondLook (two seconds) apart. The field "was" of a stream or
// consumer is its state in the earlier snapshot. Counters that are read at different moments can disagree briefly, so a
// problem counts only if both snapshots show it. messagesDropped instead compares the removals in the earlier snapshot
// with the deliveries in the later one.

// expiryGrace is how long a message may outlive its expiry, to allow for late timers and clock
// skew.
const expiryGrace = 10 * time.Second

// retentionChecks are this file's entries in the table of checks.
var retentionChecks = []check{
	{
		id: "stream-full", needs: accountAccess, mayBeTransient: true,
		judge:    forEachStream(streamFull),
		severity: Warning, problem: "Streams have reached a limit and reject new messages",
	},
	{
		id: "over-limit", needs: accountAccess, mayBeTransient: true,
		judge:    forEachStream(forEachReplicaState(overLimit)),
		severity: Warning, problem: "Streams keep messages that their limits should have removed",
	},
	{
		id: "stream-miscounts", needs: accountAccess, mayBeTransient: true,
		judge:    forEachStream(forEachReplicaState(impossibleState)),
		severity: Warning, problem: "Stream counters contradict each other",
	},
	{
		id: "messages-stranded", needs: accountAccess, mayBeTransient: true,
		judge:    forEachStream(strandedMessages),
		severity: Warning, problem: "Work queues or interest streams keep messages that no consumer will deliver",
	},
	{
		id: "messages-dropped", needs: accountAccess, mayBeTransient: true,
		judge:    messagesDropped,
		severity: Warning, problem: "Work queues or interest streams have removed messages that were never delivered",
	},
}

// exceeds reports whether n exceeds limit. A limit of 0 or less means unlimited.
func exceeds(n uint64, limit int64) bool { return limit > 0 && n > uint64(limit) }

// streamFull finds a stream that was rejecting new messages in both snapshots.
func streamFull(v streamView) []violation {
	if limit := v.Config.rejectingLimit(v.State); limit != "" && v.Config.rejectingLimit(v.was.State) != "" {
		return newViolations("consume messages, or raise the limit: `nats stream edit STREAM`",
			"%s (%s), with %s and the discard policy new", count(v.State.Msgs, "message", "messages"), size(v.State.Bytes),
			limit)
	}
	return nil
}

// rejectingLimit describes the limit that makes a "discard new" stream in state st reject a message
// of average size. It returns "" if there is none.
func (c *streamConfig) rejectingLimit(st streamState) string {
	switch {
	case c.Discard != "new" || c.Sealed || st.Msgs == 0:
	case exceeds(st.Msgs+1, c.MaxMsgs):
		return fmt.Sprint("max_msgs ", c.MaxMsgs)
	case exceeds(st.Bytes+st.Bytes/st.Msgs, c.MaxBytes):
		return fmt.Sprint("max_bytes ", c.MaxBytes)
	}
	return ""
}

// forEachReplicaState returns a stream invariant that applies problem to the state of each replica,
// and finally to the state that the leader reported, which is all that an account user sees.
// problem returns a description, or "" for a valid state. A replica is reported only if its state is invalid in both
// snapshots.
func forEachReplicaState(problem func(streamView, streamState) string) func(streamView) []violation {
	const fix = "back up the stream (`nats stream backup STREAM DIR`), then restart its servers one at a time"
	return func(v streamView) []violation {
		for _, r := range append(v.replicaViews(), replicaView{node: "the leader", was: v.was.State, now: v.State}) {
			if why := problem(v, r.now); why != "" && problem(v, r.was) != "" {
				return newViolations(fix, "%s has %s", r.node, why)
			}
		}
		return nil
	}
}

// overLimit describes the first stream limit that st exceeds, or returns "".
func overLimit(v streamView, st streamState) string {
	switch c, age := &v.Config, v.now().since(st.FirstTime); {
	case st.Msgs == 0:
	case exceeds(st.Msgs, c.MaxMsgs):
		return fmt.Sprintf("%s, but max_msgs is %d", count(st.Msgs, "message", "messages"), c.MaxMsgs)
	case exceeds(st.Bytes, c.MaxBytes):
		return fmt.Sprintf("%d bytes, but max_bytes is %d", st.Bytes, c.MaxBytes)
	// The fullest subject has at least the average number of messages, rounded up.
	case st.Subjects > 0 && exceeds((st.Msgs-1)/st.Subjects+1, c.MaxMsgsPer):
		return fmt.Sprintf("%s on %s, but max_msgs_per_subject is %d", count(st.Msgs, "message", "messages"),
			count(st.Subjects, "subject", "subjects"), c.MaxMsgsPer)
	case c.MaxAge > 0 && !c.AllowTTL && st.FirstTime > 0 && age-expiryGrace > c.MaxAge: // a TTL can be "never"
		return fmt.Sprintf("a message from %s, but max_age is %s", ago(age), short(c.MaxAge))
	}
	return ""
}

// impossibleState describes how the counters in st contradict each other, or returns "".
func impossibleState(_ streamView, st streamState) string {
	switch {
	case st.Msgs > subOrZero(st.Last+1, st.First) || st.First > st.Last+1:
		return fmt.Sprintf("%s from sequence %d to %d", count(st.Msgs, "message", "messages"), st.First, st.Last)
	case st.Subjects > st.Msgs:
		return fmt.Sprintf("%s on %s", count(st.Msgs, "message", "messages"), count(st.Subjects, "subject", "subjects"))
	case (st.Msgs == 0) != (st.Bytes == 0):
		return fmt.Sprintf("%s with a total of %s", count(st.Msgs, "message", "messages"), count(st.Bytes, "byte", "bytes"))
	}
	return ""
}

// allConsumers returns the stream's consumers, and reports whether they are complete: the stream
// and every one of its consumers had a leader in both snapshots.
func (v streamView) allConsumers() ([]consumerView, bool) {
	consumers := v.consumers()
	return consumers, v.hadLeaderInBoth() &&
		len(consumers) >= max(len(v.Consumers), len(v.was.Consumers), v.State.Consumers)
}

// outstanding returns the number of messages that are undelivered or awaiting an ack.
func (c *consumerInfo) outstanding() uint64 { return c.Pending + uint64(max(c.AckPending, 0)) }

// strandedMessages finds messages in a work queue or interest stream that no consumer will deliver. Either
// every consumer is done with the oldest message, or the stream is idle and has more messages than
// its consumers have outstanding. Streams with schedules are exempt, because a schedule stays until
// it fires, and so is a work queue that is waiting for its first consumer.
func strandedMessages(v streamView) []violation {
	oldestStayed := v.was.State.Msgs > 0 && v.State.firstSeq() == v.was.State.First
	if !v.Config.removesOnAck() || v.Config.AllowSchedules || !oldestStayed {
		return nil
	}
	consumers, complete := v.allConsumers()
	if !complete || len(consumers) == 0 && v.Config.Retention == "workqueue" {
		return nil
	}
	allPastOldest := true
	idle := v.unchanged()
	var outstanding uint64
	for _, c := range consumers {
		ackedOldest := c.was.AckFloor.Stream >= v.State.First
		expectsNothing := c.outstanding()+c.was.outstanding() == 0
		allPastOldest = allPastOldest && (ackedOldest || expectsNothing)
		idle = idle && c.sameProgress(c.was)
		outstanding += c.outstanding()
	}
	hasSurplus := idle && v.State.Msgs > outstanding
	if !allPastOldest && !hasSurplus {
		return nil
	}
	return newViolations("inspect the messages (`nats stream get STREAM SEQUENCE`), "+
		"then publish them again or remove them",
		"it holds %s from sequence %d, but its consumers have %d pending or unacknowledged; the others %s",
		count(v.State.Msgs, "message", "messages"), v.State.First, outstanding,
		v.whyStranded(consumers))
}

// whyStranded returns the likely cause of stranded messages, as the end of a sentence.
func (v streamView) whyStranded(consumers []consumerView) string {
	var filters []string
	unfiltered := false
	for _, c := range consumers {
		if c.Config.MaxDeliver > 0 && (c.Redelivered > 0 || c.Config.MaxDeliver == 1) {
			return "may have reached the max_deliver limit of " + c.Name
		}
		filters = append(filters, c.Config.filters()...)
		unfiltered = unfiltered || len(c.Config.filters()) == 0
	}
	if unfiltered || len(consumers) > 0 && v.Config.coveredBy(filters) {
		return "were acknowledged or skipped"
	}
	return "were acknowledged or skipped, or match no filter"
}

// messagesDropped finds work queue and interest streams that removed messages without delivering them. It skips a
// stream that a mirror or source copies from, because the copy may read it through a consumer that is not listed. The
// exception is a stream on which such a consumer is visible, which its ack policy flow_control shows.
func messagesDropped(s *snapshot) []Finding {
	isOrigin := map[string]bool{}
	for i := range s.Streams {
		for _, o := range s.Streams[i].origins() {
			isOrigin[o.Name] = true
		}
	}
	servesMirrorOrSource := func(c consumerInfo) bool { return c.Config.AckPolicy == "flow_control" }
	return forEachStream(func(v streamView) []violation {
		if isOrigin[v.Config.Name] && !slices.ContainsFunc(v.Consumers, servesMirrorOrSource) {
			return nil
		}
		return append(droppedFromInterestStream(v), droppedFromWorkQueue(v)...)
	})(s)
}

// droppedFromWorkQueue finds a work queue that has removed more messages than its consumers have
// delivered. It applies only if all consumers were created within a minute of the stream, since a
// later consumer may have replaced one whose deliveries are no longer counted.
func droppedFromWorkQueue(v streamView) []violation {
	// A per-subject limit replaces undelivered messages, and a mirror skips the sequences that its origin lacks.
	if v.Config.Retention != "workqueue" || v.Config.MaxMsgsPer > 0 || v.Mirror != nil {
		return nil
	}
	consumers, complete := v.allConsumers()
	if !complete || len(consumers) == 0 {
		return nil
	}
	var deliveries uint64
	for _, c := range consumers {
		if c.Created.since(v.Created) >= time.Minute {
			return nil
		}
		deliveries += c.Delivered.Consumer // the consumer sequence, which counts deliveries
	}
	// removed() counts the sequences up to the last one that have no message, including those below a configured
	// first_seq, which never had one. It is taken from the earlier snapshot, so that deliveries includes every delivery
	// that preceded those removals.
	removed := subOrZero(v.was.State.removed(), subOrZero(v.Config.FirstSeq, 1))
	explained := deliveries
	if v.Config.AllowSchedules {
		explained *= 2 // a schedule is removed when it fires, in addition to the message that it produces
	}
	if removed <= explained {
		return nil
	}
	return []violation{{
		severity: Note, evidence: fmt.Sprintf("%s removed after only %s", count(removed, "message was", "messages were"),
			count(deliveries, "delivery", "deliveries")),
		fix: "unless limits, purges, cancelled schedules or deleted consumers of STREAM explain the difference, " +
			"publish the messages again",
	}}
}

// droppedFromInterestStream finds an empty interest stream whose last message no consumer can have
// delivered, although all of the consumers existed when it arrived.
func droppedFromInterestStream(v streamView) []violation {
	was := v.was.State
	everHadMessage := was.Last >= max(v.Config.FirstSeq, 1)
	if v.Config.Retention != "interest" || was.Msgs > 0 || !everHadMessage {
		return nil
	}
	consumers, complete := v.allConsumers()
	if !complete {
		return nil
	}
	for _, c := range consumers {
		// A consumer's position also passes messages that it skips. It can have delivered the last message
		// only if its last delivery was not clearly before that message arrived.
		delivered := c.Delivered.Stream >= was.Last && was.LastTime.since(c.Delivered.ActiveAt) < secondLook
		deliveryTimeUnknown := c.Delivered.Stream >= was.Last && c.Delivered.ActiveAt == 0 && c.Delivered.Consumer > 0
		createdLater := c.Created >= was.LastTime
		if delivered || deliveryTimeUnknown || createdLater {
			return nil
		}
	}
	return newViolations("unless the stream was purged, check that every subject matches a consumer's filter: "+
		"`nats consumer report STREAM`; if so, restart the stream's servers one at a time",
		"sequence %d was removed without being delivered (the stream has %s)", was.Last,
		count(len(consumers), "consumer", "consumers"))
}
