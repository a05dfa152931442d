package model

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
)

// This file checks counter streams (ADR-49). The ack of each increment carries the counter's new
// value, which must be the previous acked value plus the increment. Increments that timed out may
// have been stored in between, but each needs a sequence that no ack accounts for. For example, if
// sequence 4 has the value 10, and +1 is acked at sequence 6 with the value 16, then sequence 5
// must be an unacknowledged +5.
//
// The checks run on the recorded history after a run, whose last phase, the audit, reads everything back. They
// report a violation by calling require with a false condition.

var (
	counterValue = &Rule{"counter-wrong", "The value of a counter is the sum of the increments that were stored (ADR-49)."}
	counterSum   = &Rule{"counter-sum-wrong", "A counter with sources becomes the sum of their values (ADR-49)."}
)

func counterRules() []*Rule { return []*Rule{counterValue, counterSum} }

const incrementHeader = "Nats-Incr"

// parseInt parses a signed decimal number. It returns 0 if text is not a number.
func parseInt(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}

// increments returns the acknowledged increments in sequence order, and the increments with an
// unknown outcome.
func (s *stream) increments() (acked, uncertain []*call) {
	for _, c := range s.allCalls() {
		switch {
		case c.Wire.Get(incrementHeader) == "":
		case c.tookEffect == yes:
			acked = append(acked, c)
		case c.tookEffect == maybe:
			uncertain = append(uncertain, c)
		}
	}
	slices.SortStableFunc(acked, func(a, b *call) int { return cmp.Compare(a.ack.Seq, b.ack.Seq) })
	return acked, uncertain
}

// mayResetCounters reports whether a purge, a deletion, max_msgs, max_bytes or max_age may have
// removed the last message of a subject, which holds the counter's value.
func (s *stream) mayResetCounters() bool {
	return s.mayRemoveOldest() || slices.ContainsFunc(s.allCalls(), func(c *call) bool {
		return c.api == apiPurge || c.api == apiMsgDelete
	})
}

// checkCounters checks each acknowledged value against the previous value of the same subject. It
// skips streams in which a counter may have been reset, or may have started at an unknown value, as after a restore
// (mayHaveUnknownPast).
func (s *stream) checkCounters() {
	acked, uncertain := s.increments()
	if s.mayHaveUnknownPast || s.mayResetCounters() {
		return
	}
	// A reading is a counter's acked value, and the number of stream sequences up to that ack which no acked increment
	// accounts for.
	type reading struct{ value, unexplained int64 }
	last := map[string]reading{} // by subject
	for i, c := range acked {
		subject := c.Key
		prev := last[subject]
		// Of the sequences up to this ack, i+1 belong to acked increments.
		cur := reading{value: parseInt(c.ack.Value), unexplained: int64(c.ack.Seq) - int64(i) - 1}
		increment := parseInt(c.Wire.Get(incrementHeader))
		var candidates []int64
		for _, o := range uncertain {
			if o.Key == subject && o.Invoke < c.answeredAt { // sent before c was acked, so it may be stored before c
				candidates = append(candidates, parseInt(o.Wire.Get(incrementHeader)))
			}
		}
		// Unacked increments must make up any difference, with one free sequence for each.
		difference := cur.value - increment - prev.value
		freeSeqs := cur.unexplained - prev.unexplained
		s.require(counterValue, canSum(difference, candidates, freeSeqs), ops(c),
			"%v added %d to %s at sequence %d, and went from %d to %d.", s, increment, subject, c.ack.Seq, prev.value,
			cur.value)
		last[subject] = cur
	}
}

// canSum reports whether at most n of the terms may add up to sum. For n > 1 it checks only the
// range of possible sums, so it can accept a wrong sum but never rejects a right one.
func canSum(sum int64, terms []int64, n int64) bool {
	if sum == 0 || n <= 1 {
		return sum == 0 || n == 1 && slices.Contains(terms, sum)
	}
	var least, most int64
	for _, t := range terms {
		least += min(t, 0)
		most += max(t, 0)
	}
	return least <= sum && sum <= most
}

// checkSourcedCounters checks that each counter in a stream that is fed only by sources equals the
// sum of the sources' values in the audit. A counter without a message has the value 0. It skips a
// stream whose settings may make it reject a sourced message (mayRejectInternal).
func (s *stream) checkSourcedCounters() {
	final := s.stateInAudit() // the stream's state in the audit; final.call is nil if it was not read
	config := s.configs.at(forever)
	onlySourcedCounters := config.AllowCounter && len(config.Subjects) == 0
	if !onlySourcedCounters || final.call == nil || s.mayHaveUnknownPast || s.mayRejectInternal() {
		return
	}
	sums, ok := s.sumSources()
	if !ok {
		return
	}
	unchecked := maps.Clone(sums.acked)
	for _, e := range slices.Backward(s.entries) { // a subject's last message holds its value
		if !final.contains(e.seq) {
			continue
		}
		var got struct{ Val string }
		if json.Unmarshal([]byte(e.Data), &got) != nil {
			return // no client has read it
		}
		if sum, ok := unchecked[e.Subject]; ok {
			s.require(counterSum.as("wrong-value"), sums.allow(e.Subject, parseInt(got.Val)), evidenceFor(e),
				"%v has the value %s at %s after the faults, and its sources add up to %d.", s, got.Val, e.Subject, sum)
			delete(unchecked, e.Subject)
		}
	}
	// If every message of the stream is known, it has none for the subjects that are left.
	endIsKnown := final.Last == 0 || s.entry(final.Last) != nil
	if !endIsKnown || s.mayLackSourcedCounter(final.call.window()) {
		return
	}
	for _, subject := range slices.Sorted(maps.Keys(unchecked)) {
		s.require(counterSum.as("no-value"), sums.allow(subject, 0), ops(final.call),
			"%v has no value at %s after the faults, and its sources add up to %d.", s, subject, unchecked[subject])
	}
}

// sourceSums holds what the counters of a stream's sources add up to. The keys are subjects in the sourcing stream.
//
// An increment with an unknown outcome can still arrive during the audit, when its client reconnects. So each message
// that follows a subject's last acked increment in a source may be such an increment.
type sourceSums struct {
	acked     map[string]int64   // the sum of the sources' last acked values
	uncertain map[string][]int64 // the amounts of the increments with an unknown outcome
	late      map[string]int64   // how many of those may have been stored after the last acked increment
}

// allow reports whether the sources may add up to value for the subject.
func (sums sourceSums) allow(subject string, value int64) bool {
	return canSum(value-sums.acked[subject], sums.uncertain[subject], sums.late[subject])
}

// sumSources adds up the final counter values of the stream's sources. ok is false if those values are unknown.
func (s *stream) sumSources() (sums sourceSums, ok bool) {
	sums = sourceSums{acked: map[string]int64{}, uncertain: map[string][]int64{}, late: map[string]int64{}}
	for _, l := range s.upstreamLinks() {
		// l is one source. It has several origins if the sourced stream was recreated.
		if len(l.origins) != 1 || l.origins[0].mayHaveUnknownPast {
			return sourceSums{}, false
		}
		origin := l.origins[0]
		acked, uncertain := origin.increments()
		last := map[string]*call{} // by subject
		for _, c := range acked {
			last[c.Key] = c
		}
		for originSubject, c := range last {
			if c.Invoke < s.auditStart {
				return sourceSums{}, false // only an increment of the audit is sure to show the final value
			}
			subject, selected := l.Selects(originSubject) // applies the source's filter and subject transform
			if !selected {
				continue
			}
			sums.acked[subject] += parseInt(c.ack.Value)
			for _, e := range origin.entries {
				if e.seq > c.ack.Seq && e.Subject == originSubject {
					sums.late[subject]++
				}
			}
		}
		for _, c := range uncertain {
			subject, _ := l.Selects(c.Key)
			sums.uncertain[subject] = append(sums.uncertain[subject], parseInt(c.Wire.Get(incrementHeader)))
		}
	}
	return sums, true
}

// mayLackSourcedCounter reports whether the stream may legitimately have no message under a subject
// that a source selects: it may have removed the message, stored it under another subject, or not
// have been required to copy it by now. Each link must have exactly one origin.
func (s *stream) mayLackSourcedCounter(now Span) bool {
	transforms := s.configs.ever(wholeRun, func(c *streamConfig) bool { return c.Transform != nil })
	return transforms || s.mayResetCounters() || slices.ContainsFunc(s.upstreamLinks(), func(l *link) bool {
		return l.StartSeq > 1 || l.StartTime != "" || !l.mustHaveCaughtUp(l.origins[0], now)
	})
}
