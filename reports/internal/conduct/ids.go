package conduct

import (
	"fmt"
	"slices"
)

// This file finds ids that do not follow from what a message means: one id for two messages, and two
// ids for one.

// discarded finds new messages that a stream took for duplicates. Another payload alone proves nothing,
// since a repeat may have a new timestamp. It takes another key, or a process that goes again through
// the ids that an earlier one had long finished.
func (d duplicates) discarded(rep *Report, messages []*message) {
	proven := rep.proof("id-collision", "New messages discarded, because an earlier one had their id", fixUniqueID)
	likely := rep.hint("id-with-other-content", "Messages discarded as duplicates, although their content differs",
		fixUniqueID)
	type collision struct{ first, later *traffic }
	var byLife groups[*life, []collision]
	for _, m := range messages {
		for i, x := range m.attempts[1:] {
			if !x.Duplicate || !differs(m.traffic, x) || m.attempts[i].Duplicate && !differs(m.attempts[i], x) {
				continue
			}
			if d.isNewMessage(m.traffic, m.attempts[i], x) {
				all := byLife.at(d.lifeOf(x))
				*all = append(*all, collision{m.traffic, x})
			}
		}
	}
	for life, all := range byLife.all {
		first, last := (*all)[0], (*all)[len(*all)-1]
		counts := len(*all) >= several && d.lifeOf(first.first) != life &&
			min(last.first.At-first.first.At, last.later.At-first.later.At) >= 2*second
		for _, c := range *all {
			f := likely
			if _, known := sameCause(c.first, c.later); known || counts {
				f = proven
			}
			f.addAt(placeOf(c.later), "%s published %s at %s. %s discarded it: #%d has the id %q, and other content.",
				c.later.Instance, named(c.later), seconds(c.later.At), c.later.Stream, c.later.Seq, c.later.MsgID)
		}
	}
}

// isNewMessage reports whether x only shares its id with the first and the previous publish of that id.
func (d duplicates) isNewMessage(first, previous, x *traffic) bool {
	why, _ := d.explain(previous, x)
	if same, known := sameCause(first, x); known {
		return !same
	}
	return why == meant || why == anotherLife
}

func differs(a, b *traffic) bool { return a.Subject != b.Subject || payloadOf(a) != payloadOf(b) }

// sameCause compares two messages by their unique values, or by the keys of rules.
func sameCause(a, b *traffic) (same, known bool) {
	switch {
	case len(a.Values) > 0 && len(b.Values) > 0:
		return slices.Equal(a.Values, b.Values), true
	case len(a.Keys) > 0 && len(b.Keys) > 0:
		return a.Keys[0].Value == b.Keys[0].Value, true
	}
	return false, false
}

// surplus finds subjects that have one result for each delivery of a consumer, and not for each message.
// It counts, because deliveries overlap: the time of a publish does not tell its cause.
func (d duplicates) surplus(rep *Report, messages []*message) {
	var results groups[string, []*traffic]
	for _, m := range messages {
		if len(m.seqs) > 0 && len(m.Keys) == 0 && m == m.twins.messages[0] {
			all := results.at(m.Family())
			*all = append(*all, m.traffic)
		}
	}
	for _, works := range byConsumer(d.work).all {
		again := slices.DeleteFunc(slices.Clone(*works), func(w *work) bool { return w.prev == nil })
		for family, stored := range results.all {
			if extra := len(*stored) - len(*works) + len(again); extra < 1 || extra > len(again) ||
				family == again[0].Family() || !nearlyAll(causing(*works, *stored), len(*works)) {
				continue
			}
			f := rep.hint("result-for-each-delivery", "Messages that stored a new result with each delivery",
				fmt.Sprintf("%s %s follows: [{each: %q, leads_to: %q, by: FIELD}]",
					fixRedelivery, fixAddRule, again[0].Family(), family))
			for _, w := range again {
				if causing([]*work{w.prev, w}, *stored) == 2 {
					d.addAbout(f, placeOf(w.traffic), deliveries(w.prev),
						"%s got %s a second time at %s, and stored a new message on %s both times.",
						w.Instance, w, seconds(w.At), family)
				}
			}
		}
	}
}

func byConsumer(all []*work) *groups[consumer, []*work] {
	by := &groups[consumer, []*work]{}
	for _, w := range all {
		works := by.at(consumerOf(w.traffic))
		*works = append(*works, w)
	}
	return by
}

// causing counts the deliveries during which their instance made one of some publishes. Those must be in
// the order of time.
func causing(works []*work, publishes []*traffic) (n int) {
	for _, w := range works {
		from, _ := slices.BinarySearchFunc(publishes, w.traffic, byTime)
		to, _ := slices.BinarySearchFunc(publishes, &traffic{At: w.held().To + 1}, byTime)
		if slices.ContainsFunc(publishes[from:to], w.mayCause) {
			n++
		}
	}
	return n
}
