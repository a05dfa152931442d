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
// result a random ID stores a second result when its input is redelivered. findIDCollisions detects the first mistake,
// and findSurplusResults the second.
//
// A proxy between the application and NATS records each publish attempt, and a message here is all attempts with one
// Nats-Msg-Id. Two things identify a message better than its payload, if it has them: the unique values of the
// requests that the test sent to the application, and the keys by which the user's rules link inputs to results.

// findIDCollisions finds new messages that a stream discarded as duplicates. A different payload alone
// is only a warning, since a retry may have a new timestamp. A collision is proven by a different
// request value or key, or by a process that reuses at least minOccurrences IDs of another process. The original
// publishes and the reuses must each span two seconds, which a burst of retries after a restart would not.
func (df duplicateFinder) findIDCollisions(rep *Report, messages []*message) {
	proven := rep.newFailure("id-collision",
		"new {message|messages} {was|were} discarded because an earlier message had the same id", fixUniqueID)
	likely := rep.newWarning("id-with-other-content",
		"{message|messages} {was|were} discarded as {a duplicate|duplicates} despite having different content", fixUniqueID)
	type collision struct{ original, reuse *traffic }
	var byProcess orderedMap[*process, []collision]
	for _, m := range messages {
		for i, attempt := range m.attempts[1:] { // m.attempts[i] is the previous attempt
			discarded := attempt.Duplicate // according to the stream's ack
			if !discarded || !differs(m.traffic, attempt) {
				continue
			}
			if prev := m.attempts[i]; prev.Duplicate && !differs(prev, attempt) {
				continue // a retry of the previous attempt, which was discarded too
			}
			if df.isNewMessage(m.traffic, m.attempts[i], attempt) {
				collisions := byProcess.getOrCreate(df.processOf(attempt))
				*collisions = append(*collisions, collision{original: m.traffic, reuse: attempt})
			}
		}
	}
	for process, collisions := range byProcess.all {
		first, last := (*collisions)[0], (*collisions)[len(*collisions)-1]
		originalsSpan := last.original.At - first.original.At
		reusesSpan := last.reuse.At - first.reuse.At
		reusesSeries := len(*collisions) >= minOccurrences && df.processOf(first.original) != process &&
			min(originalsSpan, reusesSpan) >= 2*second
		for _, c := range *collisions {
			finding := likely
			// If they can be compared by request value or key, isNewMessage has found them different.
			if _, known := sameIdentity(c.original, c.reuse); known || reusesSeries {
				finding = proven
			}
			finding.addAt(placeOf(c.reuse),
				"%s published %s at %s. %s discarded it as a duplicate: #%d has the same id %q, but different content.",
				c.reuse.Instance, label(c.reuse), seconds(c.reuse.At), c.reuse.Stream, c.reuse.Seq, c.reuse.MsgID)
		}
	}
}

// isNewMessage reports whether x is a different message from the first and previous publishes with its
// ID.
func (df duplicateFinder) isNewMessage(first, previous, x *traffic) bool {
	why, _ := df.explain(previous, x)
	if same, known := sameIdentity(first, x); known {
		return !same
	}
	// x is new unless it may be a retry of previous, or may result from a redelivery of the same input.
	return why == intentional || why == otherProcess
}

func differs(a, b *traffic) bool {
	return a.Subject != b.Subject || payloadDigest(a) != payloadDigest(b)
}

// sameIdentity compares two messages by their request values, or else by their rule keys. known is false
// if they cannot be compared by either.
func sameIdentity(a, b *traffic) (same, known bool) {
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
//
// A subject family is a subject with its IDs replaced by "*". For example, a consumer delivers 100 orders and
// redelivers 3, and 103 different invoices are stored.
func (df duplicateFinder) findSurplusResults(rep *Report, messages []*message) {
	var results orderedMap[string, []*traffic]
	for _, m := range messages {
		// Count each stored content once. Messages with a rule key are left to the rule.
		if len(m.seqs) > 0 && len(m.Keys) == 0 && m == m.equalMessages.messages[0] {
			ofFamily := results.getOrCreate(m.Family())
			*ofFamily = append(*ofFamily, m.traffic)
		}
	}
	for _, deliveries := range byConsumer(df.deliveries).all {
		redeliveries := slices.DeleteFunc(slices.Clone(*deliveries), func(d *delivery) bool { return d.prev == nil })
		for family, stored := range results.all {
			firstDeliveries := len(*deliveries) - len(redeliveries)
			surplus := len(*stored) - firstDeliveries
			// Redeliveries must be able to account for the whole surplus.
			if surplus < 1 || surplus > len(redeliveries) {
				continue
			}
			// The family must look like this consumer's output: another subject, published during nearly every delivery.
			if family == redeliveries[0].Family() ||
				!nearlyAll(countPublishing(*deliveries, *stored), len(*deliveries)) {
				continue
			}
			finding := rep.newWarning("result-for-each-delivery", "{message|messages} produced a new result on each delivery",
				fmt.Sprintf("%s %s follows: [{each: %q, leads_to: %q, by: FIELD}]", fixRedelivery, fixAddRule,
					redeliveries[0].Family(), family))
			for _, d := range redeliveries {
				if countPublishing([]*delivery{d.prev, d}, *stored) == 2 {
					df.addForMessage(finding, placeOf(d.traffic), recordsOf(d.prev),
						"%s got %s a second time at %s, and stored a new message on %s both times.",
						d.Instance, d, seconds(d.At), family)
				}
			}
		}
	}
}

func byConsumer(all []*delivery) *orderedMap[consumer, []*delivery] {
	by := &orderedMap[consumer, []*delivery]{}
	for _, d := range all {
		deliveries := by.getOrCreate(consumerOf(d.traffic))
		*deliveries = append(*deliveries, d)
	}
	return by
}

// countPublishing counts the deliveries during which the receiving instance made one of the publishes,
// which must be sorted by time.
func countPublishing(deliveries []*delivery, publishes []*traffic) (n int) {
	for _, d := range deliveries {
		from, _ := slices.BinarySearchFunc(publishes, d.traffic, byTime)
		to, _ := slices.BinarySearchFunc(publishes, &traffic{At: d.heldSpan().To + 1}, byTime)
		if slices.ContainsFunc(publishes[from:to], d.mayCause) {
			n++
		}
	}
	return n
}
