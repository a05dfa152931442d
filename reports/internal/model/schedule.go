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

// A schedule is a publish with Nats-Schedule, and what became of it.
type schedule struct {
	publish    *call
	once       bool      // it has the form "@at TIME"; any other repeats
	due        time.Time // that time
	firings    []*entry
	successors []*call // the publishes that may have replaced or cancelled it
}

func (s *stream) judgeSchedules() {
	if s.inherits || !s.configs.ever(always, func(c *streamConfig) bool { return c.AllowSchedule }) {
		return
	}
	final := s.inventory()
	firingsKnown := s.readAll(final)
	for _, sch := range s.schedules() {
		for _, e := range sch.firings {
			s.judgeFiring(sch, e)
		}
		if sch.once {
			s.judgeAtMostOnce(sch)
			s.judgeAtLeastOnce(sch, final, firingsKnown)
		}
	}
}

func (s *stream) schedules() (all []schedule) {
	firings := map[string][]*entry{} // by payload
	for _, e := range s.entries {
		if e.Get(schedulerHeader) != "" {
			firings[e.Data] = append(firings[e.Data], e)
		}
	}
	writes := map[string][]*call{} // by the subject of the schedule that they would replace or cancel
	for _, c := range s.all() {
		if c.api == apiPublish && c.effect != no {
			cancelled := c.Wire.Get(schedulerHeader)
			writes[c.Key] = append(writes[c.Key], c)
			writes[cancelled] = append(writes[cancelled], c)
		}
	}
	for _, c := range s.calls {
		when := c.Wire.Get(scheduleHeader)
		if when == "" {
			continue
		}
		due, err := time.Parse(time.RFC3339, strings.TrimPrefix(when, "@at "))
		successors := slices.DeleteFunc(slices.Clone(writes[c.Key]), func(o *call) bool {
			cameEarlier := o.effect == yes && o.ack.Seq < c.ack.Seq
			return o == c || cameEarlier
		})
		all = append(all, schedule{publish: c, once: err == nil, due: due, firings: firings[c.Wire.Data],
			successors: successors})
	}
	return all
}

func (s *stream) judgeAtMostOnce(sch schedule) {
	if n := len(sch.firings); n > 0 {
		s.demand(scheduleTwice, n == 1, append(ops(sch.publish), seenBy(sch.firings[n-1])...),
			"%v fired the schedule %q %d times.%s", s, sch.publish.Wire.Data, n, s.interrupted(sch.firings[0]))
	}
}

// judgeAtLeastOnce knows that a stream removes a schedule when it fires.
func (s *stream) judgeAtLeastOnce(sch schedule, final inventory, firingsKnown bool) {
	if sch.publish.effect != yes || final.call == nil || s.refuses() || s.hadWrongClock() {
		return
	}
	seq, evidence := sch.publish.ack.Seq, ops(sch.publish, final.call)
	switch {
	case final.contains(seq):
		deadline := max(int64(sch.due.Sub(s.h.Start)), s.audit) + semantics.WireSchedule
		s.demand(scheduleLost, final.call.Invoke < deadline, evidence,
			"%v still has the schedule at sequence %d, long after its time and the faults.", s, seq)
	case firingsKnown && len(sch.successors) == 0:
		s.demand(scheduleLost, len(sch.firings) > 0, evidence,
			"%v lost the schedule at sequence %d without firing it.", s, seq)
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
func (s *stream) readAll(final inventory) bool {
	for seq := final.First; seq <= final.Last; seq++ {
		if e := s.entry(seq); final.contains(seq) && (e == nil || e.Subject == "") {
			return false
		}
	}
	return !s.trims() && !s.thins() && !s.configs.ever(always, (*streamConfig).Consumes)
}

// judgeFiring judges the target and the time of one message of a schedule.
func (s *stream) judgeFiring(sch schedule, e *entry) {
	c := sch.publish
	evidence := append(ops(c), seenBy(e)...)
	s.demand(scheduleWrong, c.effect != no && e.Subject == c.Wire.Get("Nats-Schedule-Target"), evidence,
		"%v fired the schedule %q to %s, which no stored schedule asked for.", s, c.Wire.Data, e.Subject)
	i := slices.IndexFunc(e.seen, func(x sighting) bool { return x.time != 0 })
	if i < 0 || s.hadWrongClock() {
		return
	}
	stamp := time.Unix(0, e.seen[i].time)
	s.demand(scheduleWrong, !stamp.Add(time.Duration(clockSlack)).Before(sch.due), evidence,
		"%v fired the schedule %q %v before its time.", s, c.Wire.Data, sch.due.Sub(stamp))
	for _, end := range sch.successors {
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
