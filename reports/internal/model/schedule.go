package model

import (
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file checks message schedules (ADR-51). A schedule is a stored message with a Nats-Schedule
// header. When it fires, the server stores its payload on the target subject, with a Nats-Scheduler
// header. Payloads are unique, so the payload links a firing to its schedule.
//
// Every firing is checked for its target and its time. A one-time schedule must also fire exactly
// once. Whether a repeating schedule keeps firing is not checked.
//
// The checks run after the test, on its recorded requests and publishes (calls), whose effect is yes, no or maybe, as
// after a timeout. The audit is the last phase of the test, which inspects the streams when the faults are over.

var (
	scheduleLost  = &Rule{"schedule-never-fired", "A schedule fires unless it is replaced or removed (ADR-51)."}
	scheduleTwice = &Rule{"schedule-fired-twice", "A schedule with @at fires once (ADR-51)."}
	scheduleWrong = &Rule{"schedule-misfired",
		"A schedule fires to its target, not before its time, and not after it was replaced or cancelled (ADR-51)."}
)

func scheduleRules() []*Rule { return []*Rule{scheduleLost, scheduleTwice, scheduleWrong} }

const (
	scheduleHeader  = "Nats-Schedule"
	schedulerHeader = "Nats-Scheduler" // subject of the schedule that produced the message, or that it cancels
)

// markSpecialPublishes exempts counter increments, schedules and schedule cancellations from the
// rules for plain publishes.
func (m *model) markSpecialPublishes() {
	for _, c := range m.calls {
		if c.Wire.Get(incrementHeader)+c.Wire.Get(scheduleHeader)+c.Wire.Get(schedulerHeader) != "" {
			c.skipsPublishRules = true
		}
	}
}

// A schedule is a publish with a Nats-Schedule header, together with its firings.
type schedule struct {
	publish    *call
	once       bool      // the header has the form "@at TIME"; all other forms repeat
	due        time.Time // TIME, if once is set
	firings    []*entry
	successors []*call // publishes that may have replaced or cancelled the schedule
}

// checkSchedules checks all schedules of the stream.
func (s *stream) checkSchedules() {
	if s.mayHaveUnknownPast || !s.configs.ever(wholeRun, func(c *streamConfig) bool { return c.AllowSchedule }) {
		return
	}
	final := s.stateInAudit()
	firingsKnown := s.allMessagesKnown(final)
	for _, sch := range s.schedules() {
		for _, e := range sch.firings {
			s.checkFiring(sch, e)
		}
		if sch.once {
			s.checkFiredAtMostOnce(sch)
			s.checkFiredAtLeastOnce(sch, final, firingsKnown)
		}
	}
}

// schedules returns the schedules that were published to the stream.
func (s *stream) schedules() (schedules []schedule) {
	firings := map[string][]*entry{} // by payload
	for _, e := range s.entries {
		if e.Get(schedulerHeader) != "" {
			firings[e.Data] = append(firings[e.Data], e)
		}
	}
	writes := map[string][]*call{} // by the subject of the schedule that they would replace or cancel
	for _, c := range s.allCalls() {
		if c.api == apiPublish && c.tookEffect != no {
			subject := c.Key
			cancelled := c.Wire.Get(schedulerHeader)
			writes[subject] = append(writes[subject], c)
			writes[cancelled] = append(writes[cancelled], c)
		}
	}
	for _, c := range s.calls {
		when := c.Wire.Get(scheduleHeader)
		if when == "" {
			continue
		}
		due, err := time.Parse(time.RFC3339, strings.TrimPrefix(when, "@at "))
		subject := c.Key
		successors := slices.DeleteFunc(slices.Clone(writes[subject]), func(o *call) bool {
			cameEarlier := o.tookEffect == yes && o.ack.Seq < c.ack.Seq
			return o == c || cameEarlier
		})
		schedules = append(schedules, schedule{publish: c, once: err == nil, due: due, firings: firings[c.Wire.Data],
			successors: successors})
	}
	return schedules
}

func (s *stream) checkFiredAtMostOnce(sch schedule) {
	if n := len(sch.firings); n > 0 {
		var rule ruleOrWay = scheduleTwice
		if n == 2 { // one crash can explain only one more firing
			rule = scheduleTwice.as("twice")
		}
		s.require(rule, n == 1, append(ops(sch.publish), evidenceFor(sch.firings[n-1])...),
			"%v fired the schedule %q %d {time|times}.%s", s, sch.publish.Wire.Data, n, s.crashHint(sch.firings[0]))
	}
}

// checkFiredAtLeastOnce checks that a one-time schedule fired. A stream removes such a schedule
// when it fires, so the schedule must either be gone and have a firing, or still be stored and not
// yet be overdue.
func (s *stream) checkFiredAtLeastOnce(sch schedule, final auditState, firingsKnown bool) {
	// Nothing can be demanded if the schedule may not have been stored, the audit has no stream info, the stream may
	// reject the fired message (for example because it is full), or a server's clock was wrong.
	if sch.publish.tookEffect != yes || final.call == nil || s.mayRejectInternal() || s.hadWrongClock() {
		return
	}
	seq := sch.publish.ack.Seq
	evidence := ops(sch.publish, final.call)
	switch {
	case final.contains(seq):
		// Faults may delay a firing, so the allowed lateness counts from the audit at the earliest.
		deadline := max(int64(sch.due.Sub(s.h.Start)), s.auditStart) + semantics.AuditScheduleGrace
		s.require(scheduleLost.as("overdue"), final.call.Invoke < deadline, evidence,
			"%v still has the schedule at sequence %d, long after its time and the faults.", s, seq)
	case firingsKnown && len(sch.successors) == 0:
		s.require(scheduleLost.as("dropped"), len(sch.firings) > 0, evidence,
			"%v lost the schedule at sequence %d without firing it.", s, seq)
	}
}

// crashHint returns a hint if a node crashed just after e was stored, and the zero fact otherwise.
func (s *stream) crashHint(e *entry) fact {
	at := e.timestamp - s.h.Start.UnixNano()
	// MaxPropagationDelay is how long a write may take to reach all nodes. lastOutage returns -1 if there was no outage.
	if e.timestamp == 0 || s.lastOutage(span(at, at+semantics.MaxPropagationDelay), history.FaultKills) < 0 {
		return fact{}
	}
	return fact{"after-crash", " A node crashed right after the first."}
}

// allMessagesKnown reports whether the model knows every message that the stream ever stored, other
// than schedules. Only then does a missing firing prove that a schedule did not fire.
func (s *stream) allMessagesKnown(final auditState) bool {
	for seq := final.First; seq <= final.Last; seq++ {
		if e := s.entry(seq); final.contains(seq) && (e == nil || e.Subject == "") {
			return false
		}
	}
	return !s.mayRemoveOldest() && !s.mayRemoveInterior() && !s.configs.ever(wholeRun, (*streamConfig).RemovesOnAck)
}

// checkFiring checks that firing e has the schedule's target subject, is not early, and does not
// come after the schedule was replaced or cancelled.
func (s *stream) checkFiring(sch schedule, e *entry) {
	c := sch.publish
	evidence := append(ops(c), evidenceFor(e)...)
	s.require(scheduleWrong.as("wrong-target"), c.tookEffect != no && e.Subject == c.Wire.Get("Nats-Schedule-Target"),
		evidence, "%v fired the schedule %q to %s, which no stored schedule asked for.", s, c.Wire.Data, e.Subject)
	i := slices.IndexFunc(e.observations, func(x observation) bool { return x.timestamp != 0 })
	if i < 0 || s.hadWrongClock() {
		return
	}
	stamp := time.Unix(0, e.observations[i].timestamp)
	// A repeating schedule has a zero due time, so it always passes.
	s.require(scheduleWrong.as("early"), !stamp.Add(time.Duration(clockSlack)).Before(sch.due), evidence,
		"%v fired the schedule %q %v before its time.", s, c.Wire.Data, sch.due.Sub(stamp))
	for _, successor := range sch.successors {
		if c.tookEffect != yes || successor.tookEffect != yes {
			continue
		}
		// A firing may already be on its way when the schedule ends.
		inTime := e.seq < successor.ack.Seq || int64(stamp.Sub(s.h.Start)) < s.propagationDeadline(successor.answeredAt)
		// require returns its condition. One violation is enough for a firing.
		if !s.require(scheduleWrong.as("ended"), inTime, append(evidence, successor.Op),
			"%v fired the schedule %q after sequence %d had ended it.", s, c.Wire.Data, successor.ack.Seq) {
			return
		}
	}
}
