package model

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
)

var (
	counterValue = &Rule{"counter-wrong", "The value of a counter is the sum of the increments that were stored (ADR-49)."}
	counterSum   = &Rule{"counter-sum-wrong", "A counter with sources becomes the sum of their values (ADR-49)."}
)

func counterRules() []*Rule { return []*Rule{counterValue, counterSum} }

const incrementHeader = "Nats-Incr"

// signed returns the value of a decimal number, or 0.
func signed(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

// increments returns those that were acknowledged, by sequence, and those that may have been
// stored.
func (s *stream) increments() (acked, open []*call) {
	for _, c := range s.all() {
		switch {
		case c.Wire.Get(incrementHeader) == "":
		case c.effect == yes:
			acked = append(acked, c)
		case c.effect == maybe:
			open = append(open, c)
		}
	}
	slices.SortStableFunc(acked, func(a, b *call) int { return cmp.Compare(a.ack.Seq, b.ack.Seq) })
	return acked, open
}

// judgeCounters compares each acknowledged value with the one before. Each sequence between the two
// that no ack explains may hold one increment with an unknown outcome.
func (s *stream) judgeCounters() {
	acked, open := s.increments()
	if s.inherits || s.trims() || slices.ContainsFunc(s.all(), func(c *call) bool {
		return c.api == apiPurge || c.api == apiMsgDelete
	}) {
		return
	}
	type step struct{ value, unexplained int64 }
	last := map[string]step{} // by subject
	for i, c := range acked {
		before, now := last[c.Key], step{signed(c.ack.Value), int64(c.ack.Seq) - int64(i) - 1}
		by := signed(c.Wire.Get(incrementHeader))
		var candidates []int64
		for _, o := range open {
			if o.Key == c.Key && o.Invoke < c.answered {
				candidates = append(candidates, signed(o.Wire.Get(incrementHeader)))
			}
		}
		s.demand(counterValue, canSum(now.value-by-before.value, candidates, now.unexplained-before.unexplained), ops(c),
			"%v added %d to %s at sequence %d, and went from %d to %d.", s, by, c.Key, c.ack.Seq, before.value, now.value)
		last[c.Key] = now
	}
}

// canSum reports whether at most n of the terms may add up to a sum. For more than one, it checks
// only the bounds.
func canSum(sum int64, terms []int64, n int64) bool {
	if sum == 0 || n <= 1 {
		return sum == 0 || n == 1 && slices.Contains(terms, sum)
	}
	var least, most int64
	for _, t := range terms {
		least, most = least+min(t, 0), most+max(t, 0)
	}
	return least <= sum && sum <= most
}

// judgeSum compares a counter that has only sources with their values in the audit.
func (s *stream) judgeSum() {
	final := s.inventory()
	if c := s.configs.at(forever); !c.AllowCounter || len(c.Subjects) > 0 || final.call == nil || s.inherits ||
		s.refuses() {
		return
	}
	want := map[string]int64{}
	// An increment with an unknown outcome can arrive during the audit, when its client reconnects.
	unknown, late := map[string][]int64{}, map[string]int64{}
	for _, l := range s.links() {
		if len(l.lives) != 1 || l.lives[0].inherits {
			return
		}
		acked, open := l.lives[0].increments()
		last := map[string]*call{}
		for _, c := range acked {
			last[c.Key] = c
		}
		for key, c := range last {
			if c.Invoke < s.audit {
				return
			}
			subject, _ := l.Selects(key)
			want[subject] += signed(c.ack.Value)
			for _, e := range l.lives[0].entries {
				if e.seq > c.ack.Seq && e.Subject == key {
					late[subject]++
				}
			}
		}
		for _, c := range open {
			subject, _ := l.Selects(c.Key)
			unknown[subject] = append(unknown[subject], signed(c.Wire.Get(incrementHeader)))
		}
	}
	for _, e := range slices.Backward(s.entries) {
		var got struct{ Val string }
		if e.seq > final.Last || !final.contains(e.seq) {
			continue
		}
		if json.Unmarshal([]byte(e.Data), &got) != nil {
			return // no client has read it
		}
		if sum, open := want[e.Subject]; open {
			s.demand(counterSum, canSum(signed(got.Val)-sum, unknown[e.Subject], late[e.Subject]), seenBy(e),
				"%v has the value %s at %s after the faults, and its sources add up to %d.", s, got.Val, e.Subject, sum)
			delete(want, e.Subject)
		}
	}
}
