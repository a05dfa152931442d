package check

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/reports/text"
)

// This file checks scheduled messages after a run. A test client gives each schedule a unique ID as its value, which
// the fired message carries too. A read-back is a stream's contents after the workload. Times are nanoseconds since the
// run began.

// Schedules checks that every acked message schedule fires exactly once, on its target subject, and
// not early. A schedule whose publish definitely failed must not fire. The evidence of a firing is
// the resulting message, either read back from the stream or one of Copies, or delivered to a
// consumer.
//
// A schedule that has not fired is not checked if a consumer took it, or if it is still stored and
// less than [ScheduleGrace] overdue.
type Schedules struct {
	Target string `json:"target"` // the stream, as in Op.Target
	// Copies lists the streams that take messages from Target. They may change the subjects.
	Copies   []string `json:"copies,omitempty"`
	MinFired int      `json:"min_fired,omitempty" sparse:"true"` // fewer are Inconclusive; 0 means 1
	// MayVanish means that the stream can remove messages without leaving evidence. A schedule that
	// has disappeared is then not checked.
	MayVanish bool `json:"may_vanish,omitempty"`
}

// Codes of [Schedules].
const (
	CodeNeverFired = "never-fired"
	CodeFiredEarly = "fired-early"
	CodeFiredTwice = "fired-twice"
)

const promiseSchedule = "NATS (ADR-51, message scheduler): a schedule with '@at' publishes its message to the target " +
	"subject once, at that time or later. The server then removes the schedule."

// ScheduleGrace is how late a schedule may fire. Only the stream leader fires schedules, and
// electing one can take several rounds.
const ScheduleGrace = time.Duration(semantics.ScheduleGrace)

// SchedulesIn is the target under which a stream is read back for [Schedules].
func SchedulesIn(stream string) string { return "schedules in " + stream }

// A schedule holds the evidence about one scheduled message.
type schedule struct {
	op       *history.Op // its publish: Value is the ID, Key the target subject, and Due the time to fire
	stored   bool        // it is still in the stream
	consumed bool        // a consumer took it, which cancels it
	fired    bool
}

// A timetable collects the schedules of one stream, and the violations found among them.
type timetable struct {
	Schedules

	byID                                map[string]*schedule
	lost, early, twice, subject, failed *violation
}

// Name implements Checker.
func (Schedules) Name() string { return "schedules" }

func (c Schedules) headline(r Result) Headline { return ackedWrites(c.Target, r, "never_fired") }

func (c Schedules) judge(h *history.History) (judgement, error) {
	t := c.timetable(h)
	var readAt int64
	for _, stream := range slices.Concat(c.Copies, []string{c.Target}) {
		rb, err := drainedStream(h, SchedulesIn(stream))
		if err != nil {
			return judgement{}, err
		}
		t.checkReadBack(stream, rb)
		readAt = rb.drain.At // ends up as the time for Target, which comes last
	}
	t.checkDeliveries(h)
	var acks, fired, unchecked int
	for op := range operations(h, c.Target, history.Schedule) {
		s := t.byID[op.Value]
		if op.Outcome != history.OK {
			continue
		}
		acks++
		switch {
		case s.fired:
			fired++
		// It was cancelled, may still fire, or may have been removed without a trace.
		case s.consumed, s.stored && readAt < op.Due+int64(ScheduleGrace), !s.stored && c.MayVanish:
			unchecked++
		case s.stored:
			t.lost.add(atOps(op), "%q is still stored, and was due %.1f s before the stream was read", op.Value,
				seconds(readAt-op.Due))
		default:
			t.lost.add(atOps(op), "%q was acked at sequence %d and was due %.1f s later; the schedule is gone, and no "+
				"message to %s was found", op.Value, op.Seq, seconds(op.Due-op.Invoke), op.Key)
		}
	}
	t.lost.total = acks
	return judgement{
		figures:    []Figure{count("acked", acks), count("fired", fired), count("not_judged", unchecked)},
		violations: []*violation{t.lost, t.twice, t.early, t.subject, t.failed},
		whyInconclusive: tooFew(CodeTooFewAcked, fired, max(c.MinFired, 1), "acked schedules of %s were seen to fire",
			c.Target),
		passReason: text.Sprintf("%d of %d acked {schedule|schedules} of %s fired once and not early; %d could not be "+
			"checked.", fired,
			acks, c.Target, unchecked),
	}, nil
}

func (c Schedules) timetable(h *history.History) *timetable {
	t := &timetable{
		Schedules: c, byID: map[string]*schedule{},
		lost:  newViolation(CodeNeverFired, promiseSchedule, "acked {schedule|schedules} of %s never fired", c.Target),
		early: newViolation(CodeFiredEarly, promiseSchedule, "{schedule|schedules} of %s fired too early", c.Target),
		twice: newViolation(CodeFiredTwice, promiseSchedule, "{schedule|schedules} of %s fired twice", c.Target),
		subject: newViolation(CodeWrongSubject, promiseSchedule,
			"{schedule|schedules} of %s fired to another subject", c.Target),
		failed: newViolation(CodeFailedPresent, promiseOutcome,
			"{schedule|schedules} of %s fired although {it|they} had certainly failed", c.Target),
	}
	for op := range operations(h, c.Target, history.Schedule) {
		t.byID[op.Value] = &schedule{op: op}
	}
	return t
}

// checkReadBack checks the firings in one stream's read-back. Duplicates are detected per stream, because a
// firing may legitimately appear both in the target and in a stream that copies from it.
func (t *timetable) checkReadBack(stream string, contents readback) {
	firedSeq := map[string]uint64{} // by schedule ID
	for _, item := range contents.items {
		sched := t.byID[item.Value]
		switch {
		case sched == nil: // not one of these schedules; the stream may have other sources
			continue
		case item.Fired == 0: // Fired is when a fired message was stored, so this is the schedule itself
			sched.stored = sched.stored || stream == t.Target
			continue
		case firedSeq[item.Value] != 0:
			t.twice.add(atOps(sched.op), "%q is in %s at sequences %d and %d", item.Value, stream,
				firedSeq[item.Value], item.Seq)
		case item.Fired < sched.op.Due-semantics.ClockSlack: // a sourcing stream restamps with its own clock
			t.early.add(atOps(sched.op), "%q was stored in %s %.3f s before its time", item.Value, stream,
				seconds(sched.op.Due-item.Fired))
		case stream == t.Target && item.Key != sched.op.Key: // Key is the subject, which a copy may change
			t.subject.add(atOps(sched.op), "%q was to go to %s, and went to %s", item.Value, sched.op.Key, item.Key)
		case sched.op.Outcome == history.Failed:
			t.failed.add(atOps(sched.op), "%q failed (%s), and is in %s", item.Value, orDash(sched.op.Err), stream)
		}
		sched.fired = true
		firedSeq[item.Value] = item.Seq
	}
}

// checkDeliveries checks the firings that were delivered to consumers, and may therefore be gone
// from the stream. It must run after checkReadBack, which determines the schedules that are still stored.
func (t *timetable) checkDeliveries(h *history.History) {
	firedSeq := map[string]uint64{}
	for i := range h.Deliveries {
		d := &h.Deliveries[i]
		sched := t.byID[d.Value]
		switch {
		case sched == nil || d.Target != t.Target:
		case d.Key != sched.op.Key: // not on the target subject: the schedule itself was delivered
			// A schedule that was pulled and is no longer stored was removed by its ack, and so cannot fire.
			sched.consumed = sched.consumed || d.Kind == kindPull && !sched.stored
		case cmp.Or(firedSeq[d.Value], d.Seq) != d.Seq: // delivered before with another sequence, so not a redelivery
			t.twice.add(atTime(d.At), "%q was delivered with the sequences %d and %d", d.Value, firedSeq[d.Value], d.Seq)
		default:
			if !sched.fired && d.At < sched.op.Due-semantics.ClockSlack {
				t.early.add(atTime(d.At), "%q came to %s %.3f s before its time", d.Value, d.Client,
					seconds(sched.op.Due-d.At))
			}
			sched.fired = true
			firedSeq[d.Value] = d.Seq
		}
	}
}

// corruptions returns the self-tests, which damage a passing history to show that the checker notices.
func (c Schedules) corruptions() []Corruption {
	const needs = "a fired message that was read back"
	all := []Corruption{
		{Name: "fire-twice", Verdict: Fail, Code: CodeFiredTwice, Needs: needs, Apply: c.fireTwice},
		{Name: "fire-early", Verdict: Fail, Code: CodeFiredEarly, Needs: needs, Apply: c.fireEarly},
	}
	if !c.MayVanish {
		all = append(all, Corruption{Name: "never-fire", Verdict: Fail, Code: CodeNeverFired, Needs: "an acked schedule",
			Apply: c.neverFire})
	}
	return all
}

// firing returns a predicate for the read-back messages that the target's schedules produced.
func (c Schedules) firing(h *history.History) func(it *history.Item) bool {
	byID := c.timetable(h).byID
	return func(it *history.Item) bool { return it.Fired != 0 && byID[it.Value] != nil }
}

func (c Schedules) fireTwice(h *history.History, rng *rand.Rand) string {
	i := pick(rng, h.Items, c.firing(h))
	if i < 0 {
		return ""
	}
	it := appendItem(h, h.Items[i].Target, h.Items[i])
	return fmt.Sprintf("stored the message of %q again at sequence %d", it.Value, it.Seq)
}

func (c Schedules) fireEarly(h *history.History, rng *rand.Rand) string {
	byID := c.timetable(h).byID
	return change(rng, &h.Items, c.firing(h), func(it *history.Item) string {
		it.Fired = cmp.Or(byID[it.Value].op.Due-2*semantics.ClockSlack, -1) // 0 would mean "not fired"
		return fmt.Sprintf("moved the message of %q before its time", it.Value)
	})
}

// neverFire removes every trace of an acked schedule.
func (c Schedules) neverFire(h *history.History, rng *rand.Rand) string {
	i := pick(rng, h.Ops, func(op *history.Op) bool { return acked(op, c.Target, history.Schedule) })
	if i < 0 {
		return ""
	}
	id := h.Ops[i].Value
	for found := true; found; {
		_, found = removeItem(h, rng, func(it *history.Item) bool { return it.Value == id })
	}
	h.Deliveries = without(h.Deliveries, func(d history.Delivery) bool { return d.Value == id })
	return fmt.Sprintf("removed the schedule %q and its message", id)
}
