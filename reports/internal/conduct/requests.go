package conduct

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file checks the application end to end, by the requests that it accepted.
//
// Each request carries a unique value, which the tap looks for in messages, and which a verify command
// prints once for each effect, such as a database row. An accepted request must have its effect. A
// request that failed may have one or not. Each attempt may have an effect of its own, so an effect is
// repeated only if the value is printed more often than the request was sent.

// A request is all attempts to call the application with one unique value.
type request struct {
	first, accepted *history.Op // accepted is nil if none was
	attempts        uint64
}

// requests indexes the calls that gave the application its work.
type requests struct {
	byValue groups[string, request]
	pending spans // when a request was in progress
	failing spans // when a request that did not succeed was in progress
}

// requests collects the calls made by drivers, and those reported by programs that do not connect to
// NATS. A program reports a call only once it knows the outcome, so the start is moved back.
func (r *Run) requests() (all requests) {
	connects := map[string]bool{}
	for _, x := range r.of(history.AppConnect) {
		connects[x.Instance] = true
	}
	for i := range r.history.Ops {
		op := &r.history.Ops[i]
		during := between(op.Invoke, op.Complete)
		if op.Target == history.TargetReported && !connects[op.Client] {
			during.From -= semantics.AppAftermath
		} else if op.Target != history.TargetDriven {
			continue
		}
		all.pending = append(all.pending, during)
		if op.Outcome != history.OK {
			all.failing = append(all.failing, during)
		}
		if op.Kind != history.Call || op.Value == "" {
			continue
		}
		q := all.byValue.at(op.Value)
		q.first, q.attempts = cmp.Or(q.first, op), q.attempts+1
		if op.Outcome == history.OK {
			q.accepted = op
		}
	}
	all.pending, all.failing = all.pending.Merged(), all.failing.Merged()
	return all
}

// drivenFamilies returns the subject families that, before the first fault, were published to only
// while a request was in progress.
func (r *Run) drivenFamilies(all requests, messages []*message) map[string]bool {
	early := slices.DeleteFunc(slices.Clone(messages), func(m *message) bool {
		return len(r.faults) > 0 && m.At >= r.faults[0].From
	})
	times := spansBy{}
	for _, m := range early {
		times[m.Instance] = all.pending
	}
	return familiesWithin(early, times)
}

// accepted returns a successful request whose value x carries, or nil.
func (all requests) accepted(x *traffic) *history.Op {
	for _, value := range x.Values {
		if q := all.byValue.by[value]; q != nil && q.accepted != nil {
			return q.accepted
		}
	}
	return nil
}

// refused reports whether x carries request values, but none of an accepted request.
func (all requests) refused(x *traffic) bool { return len(x.Values) > 0 && all.accepted(x) == nil }

// acceptanceNote returns a sentence to append if x belongs to an accepted request, or "".
func (all requests) acceptanceNote(x *traffic) string {
	if op := all.accepted(x); op != nil {
		return " " + describeAnswer(op)
	}
	return ""
}

func describeAnswer(op *history.Op) string {
	if op.Outcome != history.OK {
		return fmt.Sprintf("%s failed at %s: %s.", op.Key, seconds(op.Complete), op.Err)
	}
	return fmt.Sprintf("%s was accepted at %s.", op.Key, seconds(op.Complete))
}

// carriers returns the publishes and deliveries that carry each request value, sorted by time. It
// leaves out the NATS request that first brought the value to the application.
func (r *Run) carriers() map[string][]*traffic {
	by, answered := map[string][]*traffic{}, map[Place]bool{}
	for _, x := range r.of(history.AppRespond) {
		answered[Place{At: x.Since, Instance: x.Instance}] = true
	}
	for _, x := range r.of(history.AppPublish, history.AppDeliver) {
		isRequest := x.Kind == history.AppDeliver && x.Stream == "" && answered[Place{At: x.At, Instance: x.Instance}]
		for _, value := range x.Values {
			if !isRequest || len(by[value]) > 0 {
				by[value] = append(by[value], x)
			}
		}
	}
	return by
}

// findUnsent finds accepted requests whose message never left the client. Not every request has to
// publish something, so a driver is checked only if it made several requests before the first fault and
// each led to a stored message.
func (r *Run) findUnsent(f *Finding, all requests) {
	if len(all.byValue.keys) == 0 || len(r.faults) == 0 || r.truncated {
		return
	}
	var drivers groups[string, struct {
		early, stored int
		unsent        []*history.Op
	}]
	carriers, firstFault := r.carriers(), r.faults[0].From
	lags := all.lagsBefore(firstFault, carriers)
	for value, q := range all.byValue.all {
		if q.accepted == nil {
			continue
		}
		d, xs := drivers.at(q.accepted.Client), carriers[value]
		due := q.accepted.Complete + lags[q.accepted.Client]
		if len(xs) > 0 {
			due = max(q.accepted.Complete, xs[0].At)
		}
		switch {
		case due < firstFault-second:
			d.early++
			if len(xs) > 0 && xs[0].Kind == history.AppPublish && xs[0].Seq > 0 {
				d.stored++
			}
		case len(xs) == 0 && r.hadTime(q.accepted.Complete, r.end):
			d.unsent = append(d.unsent, q.accepted)
		}
	}
	for _, d := range drivers.all {
		for _, op := range d.unsent {
			if d.early >= minPattern && d.stored == d.early {
				f.addAt(Place{At: op.Complete, Message: op.Value}, "No message has the value %s. %s", op.Value, describeAnswer(op))
			}
		}
	}
}

// lagsBefore returns, for each driver, the longest time from accepting a request to its first message,
// among the messages before end. An outbox may take seconds.
func (all requests) lagsBefore(end int64, carriers map[string][]*traffic) map[string]int64 {
	lags := map[string]int64{}
	for value, q := range all.byValue.all {
		if xs := carriers[value]; q.accepted != nil && len(xs) > 0 && xs[0].At < end {
			lags[q.accepted.Client] = max(lags[q.accepted.Client], xs[0].At-q.accepted.Complete)
		}
	}
	return lags
}

// describeRequest describes a request's outcome and the first messages that carried its value.
func describeRequest(op *history.Op, carriers []*traffic) string {
	parts := []string{describeAnswer(op)}
	for _, x := range carriers[:min(len(carriers), minPattern)] {
		plain := *x
		plain.Values, plain.MsgID = nil, ""
		if x.Kind == history.AppPublish {
			parts = append(parts, describePublish(&plain))
		} else if x.Stream != "" {
			parts = append(parts, fmt.Sprintf("%s got %s #%d at %s.", x.Instance, x.Stream, x.Seq, seconds(x.At)))
		}
	}
	return strings.Join(parts, " ")
}

// Expect says how often a verify command must print the value of an accepted request.
type Expect string

// With the zero value only the command's exit code counts.
const (
	Once        Expect = "once"
	AtLeastOnce Expect = "at-least-once"
)

// Verified compares the output of a verify command with the requests of a driver, or of all drivers if
// driver is "".
func (r *Run) Verified(command, driver string, expect Expect) (rep Report) {
	failed := rep.proof("verify-failed", "Commands of 'verify' that failed", lookAtVerify)
	var end *traffic
	printed := map[string]uint64{}
	for _, x := range r.of(history.AppEffect, history.AppVerified) {
		if x.Subject == command && x.Kind == history.AppVerified {
			end = x
		} else if x.Subject == command && len(x.Values) == 1 {
			printed[x.Values[0]] = x.Count
		}
	}
	rep.Examined, rep.Summary = 1, command+" succeeded."
	switch {
	case end == nil:
		rep.Doubt = "The run ended before " + command + "."
	case end.Outcome == history.Unknown:
		rep.Doubt = fmt.Sprintf("%s gave no result: %s.", command, end.Text)
	case end.Outcome == history.Failed:
		failed.add(end.At, "%s: %s", command, end.Text)
	case expect == "":
	case len(printed) == 0:
		rep.Doubt = command + " printed no value of a request. Either no request had its effect, or the command does " +
			"not list them: then write 'expect: exit-0'."
	default:
		r.compareEffects(&rep, printed, driver, expect)
	}
	return rep
}

// compareEffects reports missing and repeated effects. printed is how often the command printed each
// value.
func (r *Run) compareEffects(rep *Report, printed map[string]uint64, driver string, expect Expect) {
	missing := rep.proof("effect-missing", "Accepted requests without their effect", "")
	twice := rep.proof("effect-repeated", "Requests whose effect happened twice", fixIdempotent)
	all, carriers, refused := r.requests(), r.carriers(), 0
	lastFinished := r.lastFinished(printed, carriers)
	report := func(f *Finding, op *history.Op, what string) {
		xs := carriers[op.Value]
		place := lastSeen(op, xs)
		if f == missing && len(xs) > 0 && xs[len(xs)-1].Kind == history.AppDeliver {
			place.At = r.lostAt(xs[len(xs)-1], lastFinished)
		}
		r.addForMessage(f, place, xs, "%s %s %s", op.Value, what, describeRequest(op, xs))
	}
	rep.Examined = 0
	for value, q := range all.byValue.all {
		if driver != "" && q.first.Client != driver {
			continue
		}
		if printed[value] > q.attempts && expect != AtLeastOnce {
			report(twice, q.first, fmt.Sprintf("is there %d times.", printed[value]))
		}
		if q.accepted == nil {
			refused++
			continue
		}
		rep.Examined++
		if printed[value] == 0 {
			if missing.Fix == "" {
				missing.Fix = all.fixForMissing(carriers, q.accepted)
			}
			report(missing, q.accepted, "is not there.")
		}
	}
	rep.Summary = fmt.Sprintf("Each of %d accepted requests is there %s. %d others were not accepted.", rep.Examined,
		strings.ReplaceAll(string(expect), "-", " "), refused)
}

// lastSeen returns where a request's value was last seen. If that is an acked publish, the place has no
// instance, because the publisher has done its part.
func lastSeen(op *history.Op, carriers []*traffic) Place {
	p := Place{At: op.Invoke, Message: op.Value}
	if len(carriers) == 0 {
		return p
	}
	x := carriers[len(carriers)-1]
	p.At, p.Stream = max(p.At, x.At), x.Stream
	if !x.IsAcknowledged() {
		p.Instance = x.Instance
	}
	return p
}

// publishesRecorded reports whether any request of the driver first appears in a recorded publish.
func (all requests) publishesRecorded(driver string, carriers map[string][]*traffic) bool {
	for value, q := range all.byValue.all {
		if xs := carriers[value]; q.first.Client == driver && len(xs) > 0 && xs[0].Kind == history.AppPublish {
			return true
		}
	}
	return false
}

// fixForMissing chooses the advice for a missing effect by where the request's value was last seen.
func (all requests) fixForMissing(carriers map[string][]*traffic, op *history.Op) string {
	switch xs := carriers[op.Value]; {
	case len(carriers) == 0: // the messages do not show their values
		return fixAcceptLast + " " + fixAckAfterCommit
	case len(xs) == 0 && all.publishesRecorded(op.Client, carriers): // so this one was never sent
		return fixAcceptLast
	case len(xs) == 0:
		return fixAcceptLast + " " + fixDurable
	case xs[len(xs)-1].Kind == history.AppDeliver:
		return fixAckAfterCommit
	case xs[len(xs)-1].Seq > 0:
		return fixDurable
	}
	return fixAcceptLast
}
