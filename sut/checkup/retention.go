package checkup

import (
	"fmt"
	"slices"
	"time"
)

// expiryGrace allows for late timers, and for clocks that differ.
const expiryGrace = 10 * time.Second

var retentionChecks = []check{
	{
		id: "stream-full", about: "full streams", needs: accountAccess, passes: true, judge: ofStreams(streamFull),
		severity: Warning, problem: "Streams are at their limit and refuse new messages",
	},
	{
		id: "over-limit", about: "the limits of streams", needs: accountAccess, passes: true,
		judge:    ofStreams(ofStores(overLimit)),
		severity: Warning, problem: "Streams keep messages that their limits should have removed",
	},
	{
		id: "stream-miscounts", about: "the counters of streams", needs: accountAccess, passes: true,
		judge:    ofStreams(ofStores(impossibleState)),
		severity: Warning, problem: "The counters of streams contradict each other",
	},
	{
		id: "messages-stranded", about: "work queues and interest streams", needs: accountAccess, passes: true,
		judge:    ofStreams(stranded),
		severity: Warning, problem: "Work queues or interest streams keep messages that no consumer will deliver",
	},
	{
		id: "messages-dropped", about: "undelivered messages", needs: accountAccess, passes: true,
		judge:    messagesDropped,
		severity: Warning, problem: "Work queues or interest streams have removed messages without a delivery",
	},
}

// beyond reports whether n exceeds a limit. A limit of 0 or less is none.
func beyond(n uint64, limit int64) bool { return limit > 0 && n > uint64(limit) }

func streamFull(v streamView) []violation {
	if limit := v.Config.refusesAt(v.State); limit != "" && v.Config.refusesAt(v.was.State) != "" {
		return violated("consume messages, or raise the limit: `nats stream edit STREAM`",
			"%d messages of %s, with %s and discard new", v.State.Msgs, size(v.State.Bytes), limit)
	}
	return nil
}

// refusesAt names the limit that leaves no room for a message of average size.
func (c *streamConfig) refusesAt(st state) string {
	switch {
	case c.Discard != "new" || c.Sealed || st.Msgs == 0:
	case beyond(st.Msgs+1, c.MaxMsgs):
		return fmt.Sprint("max_msgs ", c.MaxMsgs)
	case beyond(st.Bytes+st.Bytes/st.Msgs, c.MaxBytes):
		return fmt.Sprint("max_bytes ", c.MaxBytes)
	}
	return ""
}

// ofStores applies an invariant of a single state to each replica, or else to the leader's word.
func ofStores(wrong func(streamView, state) string) func(streamView) []violation {
	const fix = "save the stream (`nats stream backup STREAM DIR`), then restart its servers one at a time"
	return func(v streamView) []violation {
		for _, t := range append(v.tracks(), track{"the leader", v.was.State, v.State}) {
			if why := wrong(v, t.now); why != "" && wrong(v, t.was) != "" {
				return violated(fix, "%s has %s", t.node, why)
			}
		}
		return nil
	}
}

func overLimit(v streamView, st state) string {
	switch c, age := &v.Config, v.now().since(st.FirstTime); {
	case st.Msgs == 0:
	case beyond(st.Msgs, c.MaxMsgs):
		return fmt.Sprintf("%d messages, and max_msgs is %d", st.Msgs, c.MaxMsgs)
	case beyond(st.Bytes, c.MaxBytes):
		return fmt.Sprintf("%d bytes, and max_bytes is %d", st.Bytes, c.MaxBytes)
	case st.Subjects > 0 && beyond((st.Msgs-1)/st.Subjects+1, c.MaxMsgsPer):
		return fmt.Sprintf("%d messages on %d subjects, and max_msgs_per_subject is %d", st.Msgs, st.Subjects, c.MaxMsgsPer)
	case c.MaxAge > 0 && !c.AllowTTL && st.FirstTime > 0 && age-expiryGrace > c.MaxAge: // a TTL can be "never"
		return fmt.Sprintf("a message from %s, and max_age is %s", ago(age), short(c.MaxAge))
	}
	return ""
}

func impossibleState(_ streamView, st state) string {
	switch {
	case st.Msgs > excess(st.Last+1, st.First) || st.First > st.Last+1:
		return fmt.Sprintf("%d messages from sequence %d to %d", st.Msgs, st.First, st.Last)
	case st.Subjects > st.Msgs:
		return fmt.Sprintf("%d messages on %d subjects", st.Msgs, st.Subjects)
	case (st.Msgs == 0) != (st.Bytes == 0):
		return fmt.Sprintf("%d messages of %d bytes", st.Msgs, st.Bytes)
	}
	return ""
}

// allConsumers reports false if the stream has consumers that were not seen at both looks.
func (v streamView) allConsumers() ([]consumerView, bool) {
	all := v.consumers()
	return all, v.reliable() && len(all) >= max(len(v.Consumers), len(v.was.Consumers), v.State.Consumers)
}

func (c *consumerInfo) owed() uint64 { return c.Pending + uint64(max(c.AckPending, 0)) }

// stranded finds an oldest message that all consumers are done with, or more messages than they
// owe. Schedules stay in a stream until they fire, and a work queue waits for its first consumer.
func stranded(v streamView) []violation {
	if !v.Config.consumed() || v.Config.AllowSchedules || v.was.State.Msgs == 0 ||
		v.State.oldest() != v.was.State.First {
		return nil
	}
	all, ok := v.allConsumers()
	if !ok || len(all) == 0 && v.Config.Retention == "workqueue" {
		return nil
	}
	passed, still, owed := true, v.unchanged(), uint64(0)
	for _, c := range all {
		passed = passed && (c.was.AckFloor.Stream >= v.State.First || c.owed()+c.was.owed() == 0)
		still, owed = still && c.at(c.was), owed+c.owed()
	}
	if !passed && (!still || v.State.Msgs <= owed) {
		return nil
	}
	return violated("look at them (`nats stream get STREAM SEQUENCE`), then publish them again or remove them",
		"%d messages from sequence %d, of which consumers expect %d; the others %s", v.State.Msgs, v.State.First, owed,
		v.whyStranded(all))
}

func (v streamView) whyStranded(all []consumerView) string {
	var filters []string
	unfiltered := false
	for _, c := range all {
		if c.Config.MaxDeliver > 0 && (c.Redelivered > 0 || c.Config.MaxDeliver == 1) {
			return "may have reached the max_deliver of " + c.Name
		}
		filters, unfiltered = append(filters, c.Config.filters()...), unfiltered || len(c.Config.filters()) == 0
	}
	if unfiltered || len(all) > 0 && v.Config.selectedBy(filters) {
		return "were acknowledged or skipped"
	}
	return "were acknowledged or skipped, or match no filter"
}

// messagesDropped spares origins, whose mirrors and sources may read through unlisted consumers.
func messagesDropped(s *snapshot) []Finding {
	copied := map[string]bool{}
	for i := range s.Streams {
		for _, o := range s.Streams[i].origins() {
			copied[o.Name] = true
		}
	}
	listed := func(c consumerInfo) bool { return c.Config.AckPolicy == "flow_control" }
	return ofStreams(func(v streamView) []violation {
		if copied[v.Config.Name] && !slices.ContainsFunc(v.Consumers, listed) {
			return nil
		}
		return append(droppedUnread(v), droppedWork(v)...)
	})(s)
}

// droppedWork balances a work queue whose consumers are as old as itself.
func droppedWork(v streamView) []violation {
	if v.Config.Retention != "workqueue" || v.Config.MaxMsgsPer > 0 || v.Mirror != nil {
		return nil
	}
	all, ok := v.allConsumers()
	var deliveries uint64
	for _, c := range all {
		deliveries, ok = deliveries+c.Delivered.Consumer, ok && c.Created.since(v.Created) < time.Minute
	}
	removed, explained := excess(v.was.State.removed(), excess(v.Config.FirstSeq, 1)), deliveries
	if v.Config.AllowSchedules {
		explained *= 2 // a schedule leaves when it fires
	}
	if !ok || len(all) == 0 || removed <= explained {
		return nil
	}
	return []violation{{
		severity: Note, evidence: fmt.Sprintf("%d messages are gone after %d deliveries", removed, deliveries),
		fix: "unless limits, purges, cancelled schedules or former consumers of STREAM explain it, publish them again",
	}}
}

// droppedUnread finds an empty interest stream whose newest message came after every delivery.
func droppedUnread(v streamView) []violation {
	was := v.was.State
	if v.Config.Retention != "interest" || was.Msgs > 0 || was.Last < max(v.Config.FirstSeq, 1) {
		return nil
	}
	all, ok := v.allConsumers()
	for _, c := range all {
		delivered := c.Delivered.Stream >= was.Last && was.LastTime.since(c.Delivered.Active) < secondLook
		forgotten := c.Delivered.Stream >= was.Last && c.Delivered.Active == 0 && c.Delivered.Consumer > 0
		ok = ok && !delivered && !forgotten && c.Created < was.LastTime
	}
	if !ok {
		return nil
	}
	return violated("unless it was purged, see that a consumer selects each subject: `nats consumer report STREAM`; "+
		"if one does, restart the stream's servers one at a time",
		"sequence %d is gone, and reached none of its %s", was.Last, count(len(all), "consumer", "consumers"))
}
