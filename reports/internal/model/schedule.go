package model

import (
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

var (
	scheduleLost  = &Rule{"schedule-never-fired", "A schedule fires unless it is replaced or removed (ADR-51)."}
	scheduleTwice = &Rule{"schedule-fired-twice", "A schedule with @at fires once (ADR-51)."}
	scheduleWrong = &Rule{"schedule-misfired",
		"A schedule fires to its target, not before its time, and not after it was replaced or cancelled (ADR-51)."}
)

func scheduleRules() []*Rule { return []*Rule{scheduleLost, scheduleTwice, scheduleWrong} }

const (
	scheduleHeader  = "Nats-Schedule"
	schedulerHeader = "Nats-Scheduler" // the subject of the schedule that a message comes from, or cancels
)

// markInterpreted keeps the rules for plain messages away from increments and schedules.
func (m *model) markInterpreted() {
	for _, c := range m.calls {
		if c.Wire.Get(incrementHeader)+c.Wire.Get(scheduleHeader)+c.Wire.Get(schedulerHeader) != "" {
			c.interpreted = true
		}
	}
}

func (s *stream) judgeSchedules() {
	if s.inherits || !s.configs.ever(always, func(c *streamConfig) bool { return c.AllowSchedule }) {
		return
	}
	fired, ends := map[string][]*entry{}, map[string][]*call{} // by payload, and by the subject of a schedule
	for _, e := range s.entries {
		if e.Get(schedulerHeader) != "" {
			fired[e.Data] = append(fired[e.Data], e)
		}
	}
	for _, c := range s.all() {
		if c.api == apiPublish && c.effect != no {
			ends[c.Key] = append(ends[c.Key], c)
			ends[c.Wire.Get(schedulerHeader)] = append(ends[c.Wire.Get(schedulerHeader)], c)
		}
	}
	has := s.inventory()
	complete := s.readAll(has)
	for _, c := range s.calls {
		if c.Wire.Get(scheduleHeader) == "" {
			continue
		}
		firings := fired[c.Wire.Data]
		successors := slices.DeleteFunc(slices.Clone(ends[c.Key]), func(o *call) bool {
			return o == c || o.effect == yes && o.ack.Seq < c.ack.Seq
		})
		at, err := time.Parse(time.RFC3339, strings.TrimPrefix(c.Wire.Get(scheduleHeader), "@at "))
		for _, e := range firings {
			s.judgeFiring(c, e, at, successors)
		}
		if err != nil { // it repeats
			continue
		}
		if len(firings) > 0 {
			s.demand(scheduleTwice, len(firings) == 1, append(ops(c), seenBy(firings[len(firings)-1])...),
				"%v fired the schedule %q %d times.%s", s, c.Wire.Data, len(firings), s.interrupted(firings[0]))
		}
		if c.effect != yes || has.by == nil || s.refuses() || s.clocks != never {
			continue
		}
		if has.has(c.ack.Seq) {
			s.demand(scheduleLost, has.by.Invoke < max(int64(at.Sub(s.h.Start)), s.audit)+semantics.WireSchedule, ops(c, has.by),
				"%v still has the schedule at sequence %d, long after its time and the faults.", s, c.ack.Seq)
		} else if complete && len(successors) == 0 {
			s.demand(scheduleLost, len(firings) > 0, ops(c, has.by),
				"%v lost the schedule at sequence %d without firing it.", s, c.ack.Seq)
		}
	}
}

// interrupted is a sentence if a node crashed just as a message was stored, or else "".
func (s *stream) interrupted(e *entry) string {
	at := e.time - s.h.Start.UnixNano()
	if e.time == 0 || s.lastOutage(span(at, at+semantics.WireSpreads), history.FaultKills) < 0 {
		return ""
	}
	return " A node crashed right after the first."
}

// readAll reports whether clients have read every message that the stream ever stored, but for
// schedules.
func (s *stream) readAll(has inventory) bool {
	for seq := has.First; seq <= has.Last; seq++ {
		if e := s.entry(seq); has.has(seq) && (e == nil || e.Subject == "") {
			return false
		}
	}
	return !s.trims() && !s.thins() && !s.configs.ever(always, (*streamConfig).Consumes)
}

// judgeFiring judges one message of a schedule. The time is zero if that repeats.
func (s *stream) judgeFiring(c *call, e *entry, at time.Time, successors []*call) {
	evidence := append(ops(c), seenBy(e)...)
	s.demand(scheduleWrong, c.effect != no && e.Subject == c.Wire.Get("Nats-Schedule-Target"), evidence,
		"%v fired the schedule %q to %s, which no stored schedule asked for.", s, c.Wire.Data, e.Subject)
	i := slices.IndexFunc(e.seen, func(x sighting) bool { return x.time != 0 })
	if i < 0 || s.clocks != never {
		return
	}
	stamp := time.Unix(0, e.seen[i].time)
	s.demand(scheduleWrong, !stamp.Add(time.Duration(clockSlack)).Before(at), evidence,
		"%v fired the schedule %q %v before its time.", s, c.Wire.Data, at.Sub(stamp))
	for _, end := range successors {
		if c.effect != yes || end.effect != yes {
			continue
		}
		// A firing may already be on its way when the schedule ends.
		inTime := e.seq < end.ack.Seq || int64(stamp.Sub(s.h.Start)) < s.settled(end.answered)
		if !s.demand(scheduleWrong, inTime, append(evidence, end.Op),
			"%v fired the schedule %q after sequence %d had ended it.", s, c.Wire.Data, end.ack.Seq) {
			return
		}
	}
}
