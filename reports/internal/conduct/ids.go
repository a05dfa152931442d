package conduct

import (
	"fmt"
	"slices"
)

// This file finds Nats-Msg-Id values that do not identify a message: one ID for two messages, or two
// IDs for one.
//
// For example, a producer numbers its messages with a counter, restarts, and counts from 1 again. The
// stream acks the new messages as duplicates and discards them. Conversely, a worker that gives each
// result a random ID stores a second result when its input is redelivered.

// findIDCollisions finds new messages that a stream discarded as duplicates. A different payload alone
// is only a warning, since a retry may have a new timestamp. A collision is proven by a different
// request value or key, or by a process that reuses a series of another process's IDs. Both series must
// span two seconds, which a burst of retries after a restart would not.
func (df duplicateFinder) findIDCollisions(rep *Report, messages []*message) {
	proven := rep.proof("id-collision", "New messages discarded, because an earlier one had their id", fixUniqueID)
	likely := rep.hint("id-with-other-content", "Messages discarded as duplicates, although their content differs",
		fixUniqueID)
	type collision struct{ first, later *traffic }
	var byProcess groups[*process, []collision]
	for _, m := range messages {
		for i, x := range m.attempts[1:] {
			if !x.Duplicate || !differs(m.traffic, x) || m.attempts[i].Duplicate && !differs(m.attempts[i], x) {
				continue
			}
			if df.isNewMessage(m.traffic, m.attempts[i], x) {
				all := byProcess.at(df.processOf(x))
				*all = append(*all, collision{m.traffic, x})
			}
		}
	}
	for process, all := range byProcess.all {
		first, last := (*all)[0], (*all)[len(*all)-1]
		counts := len(*all) >= minPattern && df.processOf(first.first) != process &&
			min(last.first.At-first.first.At, last.later.At-first.later.At) >= 2*second
		for _, c := range *all {
			f := likely
			if _, known := sameCause(c.first, c.later); known || counts {
				f = proven
			}
			f.addAt(placeOf(c.later), "%s published %s at %s. %s discarded it: #%d has the id %q, and other content.",
				c.later.Instance, label(c.later), seconds(c.later.At), c.later.Stream, c.later.Seq, c.later.MsgID)
		}
	}
}

// isNewMessage reports whether x is a different message from the first and previous publishes with its
// ID.
func (df duplicateFinder) isNewMessage(first, previous, x *traffic) bool {
	why, _ := df.explain(previous, x)
	if same, known := sameCause(first, x); known {
		return !same
	}
	return why == intentional || why == otherProcess
}

func differs(a, b *traffic) bool { return a.Subject != b.Subject || payloadOf(a) != payloadOf(b) }

// sameCause compares two messages by their request values, or else by their rule keys. known is false
// if they cannot be compared by either.
func sameCause(a, b *traffic) (same, known bool) {
	switch {
	case len(a.Values) > 0 && len(b.Values) > 0:
		return slices.Equal(a.Values, b.Values), true
	case len(a.Keys) > 0 && len(b.Keys) > 0:
		return a.Keys[0].Value == b.Keys[0].Value, true
	}
	return false, false
}

// findSurplusResults warns of subject families that get one result per delivery instead of one per
// message. It compares totals, because deliveries overlap and the time of a publish does not identify
// its cause.
func (df duplicateFinder) findSurplusResults(rep *Report, messages []*message) {
	var results groups[string, []*traffic]
	for _, m := range messages {
		if len(m.seqs) > 0 && len(m.Keys) == 0 && m == m.equalMessages.messages[0] {
			all := results.at(m.Family())
			*all = append(*all, m.traffic)
		}
	}
	for _, deliveries := range byConsumer(df.deliveries).all {
		again := slices.DeleteFunc(slices.Clone(*deliveries), func(d *delivery) bool { return d.prev == nil })
		for family, stored := range results.all {
			if extra := len(*stored) - len(*deliveries) + len(again); extra < 1 || extra > len(again) ||
				family == again[0].Family() || !nearlyAll(countPublishing(*deliveries, *stored), len(*deliveries)) {
				continue
			}
			f := rep.hint("result-for-each-delivery", "Messages that stored a new result with each delivery",
				fmt.Sprintf("%s %s follows: [{each: %q, leads_to: %q, by: FIELD}]",
					fixRedelivery, fixAddRule, again[0].Family(), family))
			for _, d := range again {
				if countPublishing([]*delivery{d.prev, d}, *stored) == 2 {
					df.addForMessage(f, placeOf(d.traffic), recordsOf(d.prev),
						"%s got %s a second time at %s, and stored a new message on %s both times.",
						d.Instance, d, seconds(d.At), family)
				}
			}
		}
	}
}

func byConsumer(all []*delivery) *groups[consumer, []*delivery] {
	by := &groups[consumer, []*delivery]{}
	for _, d := range all {
		deliveries := by.at(consumerOf(d.traffic))
		*deliveries = append(*deliveries, d)
	}
	return by
}

// countPublishing counts the deliveries during which the receiving instance made one of the publishes,
// which must be sorted by time.
func countPublishing(deliveries []*delivery, publishes []*traffic) (n int) {
	for _, d := range deliveries {
		from, _ := slices.BinarySearchFunc(publishes, d.traffic, byTime)
		to, _ := slices.BinarySearchFunc(publishes, &traffic{At: d.held().To + 1}, byTime)
		if slices.ContainsFunc(publishes[from:to], d.mayCause) {
			n++
		}
	}
	return n
}
