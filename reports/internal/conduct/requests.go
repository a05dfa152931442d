package conduct

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/reports/text"
)

// This file checks the application end to end, by the requests that it accepted.
//
// Each request carries a unique value, which the tap looks for in messages, and which a verify command
// prints once for each effect, such as a database row. An accepted request must have its effect. A
// request that failed may have one or not. Each attempt may have an effect of its own, so an effect is
// repeated only if the value is printed more often than the request was sent.
//
// The tap is the proxy that records the application's NATS traffic, and a driver is a test client that sends the
// requests. The carriers of a value are the publishes and deliveries that contain it.

// A request is all attempts to call the application with one unique value.
type request struct {
	first, accepted *history.Op // the first attempt, and the last that succeeded or nil
	attempts        uint64
}

// requests indexes the calls that gave the application its work.
type requests struct {
	byValue orderedMap[string, request]
	pending spans // when a request was in progress
	failing spans // when a request that did not succeed was in progress
}

// requests collects the calls that drivers made (TargetDriven), and the calls that the user's programs reported
// themselves (TargetReported) if those programs never connect to NATS. A program reports a call only once it knows the
// outcome, so the real start is unknown. The start is therefore moved back by the time for which elections and
// reconnects may have delayed the call.
func (r *Run) requests() (calls requests) {
	connects := map[string]bool{}
	for _, connect := range r.records(history.AppConnect) {
		connects[connect.Instance] = true
	}
	for i := range r.history.Ops {
		op := &r.history.Ops[i]
		during := between(op.Invoke, op.Complete)
		if op.Target == history.TargetReported && !connects[op.Client] {
			during.From -= semantics.AppAftermath
		} else if op.Target != history.TargetDriven {
			continue
		}
		calls.pending = append(calls.pending, during)
		if op.Outcome != history.OK {
			calls.failing = append(calls.failing, during)
		}
		if op.Kind != history.Call || op.Value == "" {
			continue
		}
		req := calls.byValue.getOrCreate(op.Value)
		req.first = cmp.Or(req.first, op)
		req.attempts++
		if op.Outcome == history.OK {
			req.accepted = op
		}
	}
	calls.pending = calls.pending.Merged()
	calls.failing = calls.failing.Merged()
	return calls
}

// drivenFamilies returns the subject families on which the application publishes in order to serve a request: before
// the first fault, at least 99% of their confirmed messages were sent and acked while a request was in progress. A
// subject family is a subject with its IDs replaced by "*".
func (r *Run) drivenFamilies(calls requests, messages []*message) map[string]bool {
	early := slices.DeleteFunc(slices.Clone(messages), func(m *message) bool {
		return len(r.faults) > 0 && m.At >= r.faults[0].From
	})
	times := spansByInstance{}
	for _, m := range early {
		// Any instance may be the one that serves a request, so all get the same periods.
		times[m.Instance] = calls.pending
	}
	return familiesWithin(early, times)
}

// acceptedRequest returns a successful request whose value x carries, or nil.
func (calls requests) acceptedRequest(x *traffic) *history.Op {
	for _, value := range x.Values {
		if req := calls.byValue.byKey[value]; req != nil && req.accepted != nil {
			return req.accepted
		}
	}
	return nil
}

// refused reports whether x carries request values, but none of an accepted request.
func (calls requests) refused(x *traffic) bool {
	return len(x.Values) > 0 && calls.acceptedRequest(x) == nil
}

// acceptanceNote returns a sentence to append if x belongs to an accepted request, or "".
func (calls requests) acceptanceNote(x *traffic) string {
	if op := calls.acceptedRequest(x); op != nil {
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

// recordsByValue returns the publishes and deliveries that carry each request value, sorted by time. It
// leaves out the NATS request that first brought the value to the application.
func (r *Run) recordsByValue() map[string][]*traffic {
	carriers := map[string][]*traffic{}
	answered := map[Place]bool{}
	for _, x := range r.records(history.AppRespond) {
		// In a response, Since is when the request was delivered. That time and the instance identify the delivery.
		answered[Place{At: x.Since, Instance: x.Instance}] = true
	}
	for _, x := range r.records(history.AppPublish, history.AppDeliver) {
		isRequest := x.Kind == history.AppDeliver && x.Stream == "" && answered[Place{At: x.At, Instance: x.Instance}]
		for _, value := range x.Values {
			if !isRequest || len(carriers[value]) > 0 {
				carriers[value] = append(carriers[value], x)
			}
		}
	}
	return carriers
}

// findUnsent finds accepted requests whose message never left the client. Not every request has to
// publish something, so a driver is checked only if it made several requests before the first fault and
// each led to a stored message.
func (r *Run) findUnsent(finding *Finding, calls requests) {
	// If the recording was truncated, it may simply lack the message.
	if len(calls.byValue.keys) == 0 || len(r.faults) == 0 || r.truncated {
		return
	}
	type driverCounts struct {
		early  int           // requests whose message was due well before the first fault
		stored int           // those of them whose message a stream acked
		unsent []*history.Op // later requests without any message
	}
	var drivers orderedMap[string, driverCounts]
	carriers := r.recordsByValue()
	firstFault := r.faults[0].From
	lags := calls.lagsBefore(firstFault, carriers)
	for value, req := range calls.byValue.all {
		if req.accepted == nil {
			continue
		}
		driver := drivers.getOrCreate(req.accepted.Client)
		carrying := carriers[value]
		// due is when the request's message appeared or, if it has none, when it should have.
		due := req.accepted.Complete + lags[req.accepted.Client]
		if len(carrying) > 0 {
			due = max(req.accepted.Complete, carrying[0].At)
		}
		switch {
		case due < firstFault-second: // "well before" is at least one second
			driver.early++
			if len(carrying) > 0 && carrying[0].Kind == history.AppPublish && carrying[0].Seq > 0 {
				driver.stored++
			}
		case len(carrying) == 0 && r.hadGracePeriod(req.accepted.Complete, r.end):
			driver.unsent = append(driver.unsent, req.accepted)
		}
	}
	for _, driver := range drivers.all {
		for _, op := range driver.unsent {
			if driver.early >= minOccurrences && driver.stored == driver.early {
				finding.addAt(Place{At: op.Complete, Message: op.Value}, "No message has the value %s. %s",
					op.Value, describeAnswer(op))
			}
		}
	}
}

// lagsBefore returns, for each driver, the longest time from accepting a request to its first message, among the
// messages before end. That can be seconds, if the application publishes later from a transactional outbox.
func (calls requests) lagsBefore(end int64, carriers map[string][]*traffic) map[string]int64 {
	lags := map[string]int64{}
	for value, req := range calls.byValue.all {
		if records := carriers[value]; req.accepted != nil && len(records) > 0 && records[0].At < end {
			lags[req.accepted.Client] = max(lags[req.accepted.Client], records[0].At-req.accepted.Complete)
		}
	}
	return lags
}

// describeRequest describes a request's outcome and the first messages that carried its value.
func describeRequest(op *history.Op, carriers []*traffic) string {
	parts := []string{describeAnswer(op)}
	for _, x := range carriers[:min(len(carriers), minOccurrences)] {
		plain := *x // without the values and the message ID, so that the description omits them
		plain.Values = nil
		plain.MsgID = ""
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
//
// The history has an AppEffect record for each value that the command printed, and an AppVerified record for its
// end. In both, Subject is the command's name.
func (r *Run) Verified(command, driver string, expect Expect) (rep Report) {
	failed := rep.newFailure("verify-failed", "'verify' {command|commands} failed", lookAtVerify)
	var end *traffic
	printed := map[string]uint64{}
	for _, x := range r.records(history.AppEffect, history.AppVerified) {
		if x.Subject == command && x.Kind == history.AppVerified {
			end = x
		} else if x.Subject == command && len(x.Values) == 1 {
			printed[x.Values[0]] = x.Count
		}
	}
	rep.Examined = 1
	rep.Summary = command + " succeeded."
	switch {
	case end == nil:
		rep.WhyInconclusive = "The run ended before " + command + "."
	case end.Outcome == history.Unknown:
		rep.WhyInconclusive = fmt.Sprintf("%s gave no result: %s.", command, end.Text)
	case end.Outcome == history.Failed:
		failed.add(end.At, "%s: %s", command, end.Text)
	case expect == "": // only the exit code counts
	case len(printed) == 0:
		rep.WhyInconclusive = command +
			" printed no value of a request. Either no request had its effect, or the command does " +
			"not list them: then write 'expect: exit-0'."
	default:
		r.compareEffects(&rep, printed, driver, expect)
	}
	return rep
}

// compareEffects reports missing and repeated effects. printed is how often the command printed each
// value.
func (r *Run) compareEffects(rep *Report, printed map[string]uint64, driver string, expect Expect) {
	missing := rep.newFailure("effect-missing", "accepted {request|requests} had no effect", "")
	twice := rep.newFailure("effect-repeated", "{request|requests} took effect twice", fixIdempotent)
	calls := r.requests()
	carriers := r.recordsByValue()
	refused := 0
	lastFinished := r.lastFinishedTimes(printed, carriers)
	report := func(f *Finding, op *history.Op, what string) {
		records := carriers[op.Value]
		place := lastSeen(op, records)
		if f == missing && len(records) > 0 && records[len(records)-1].Kind == history.AppDeliver {
			// The message reached a worker, so the effect may have been lost only when that process ended.
			place.At = r.effectLostAt(records[len(records)-1], lastFinished)
		}
		r.addForMessage(f, place, records, "%s %s %s", op.Value, what, describeRequest(op, records))
	}
	rep.Examined = 0 // count accepted requests, instead of the one command that Verified has counted
	for value, req := range calls.byValue.all {
		if driver != "" && req.first.Client != driver {
			continue
		}
		if printed[value] > req.attempts && expect != AtLeastOnce {
			report(twice, req.first, text.Sprintf("is there %d {time|times} in the output of 'verify'.", printed[value]))
		}
		if req.accepted == nil {
			refused++
			continue
		}
		rep.Examined++
		if printed[value] == 0 {
			if missing.Fix == "" && r.neverAcked(carriers[value]) {
				missing.Fix = lookAtGivenUp
			} else if missing.Fix == "" {
				missing.Fix = calls.fixForMissing(carriers, req.accepted)
			}
			report(missing, req.accepted, "is missing from the output of 'verify'.")
		}
	}
	rep.Summary = fmt.Sprintf("%s accepted, and each took effect %s. %s not accepted.",
		text.Count(rep.Examined, "{request was|requests were}"), strings.ReplaceAll(string(expect), "-", " "),
		text.Count(refused, "{was|were}"))
}

// neverAcked reports whether the last of a value's carriers is a delivery that needed an ack, and that the application
// rejected or left unanswered.
func (r *Run) neverAcked(carriers []*traffic) bool {
	return len(carriers) > 0 && slices.ContainsFunc(r.deliveries, func(d *delivery) bool {
		return d.traffic == carriers[len(carriers)-1] && r.ackWait(consumerOf(d.traffic)) > 0 &&
			!d.answeredWith(history.SaidAck)
	})
}

// lastSeen returns where a request's value was last seen. If that is an acked publish, the place has no
// instance, because the publisher has done its part.
func lastSeen(op *history.Op, carriers []*traffic) Place {
	p := Place{At: op.Invoke, Message: op.Value}
	if len(carriers) == 0 {
		return p
	}
	x := carriers[len(carriers)-1]
	p.At = max(p.At, x.At)
	p.Stream = x.Stream
	if !x.IsAcknowledged() {
		p.Instance = x.Instance
	}
	return p
}

// publishesRecorded reports whether any request of the driver first appears in a recorded publish.
func (calls requests) publishesRecorded(driver string, carriers map[string][]*traffic) bool {
	for value, req := range calls.byValue.all {
		records := carriers[value]
		if req.first.Client == driver && len(records) > 0 && records[0].Kind == history.AppPublish {
			return true
		}
	}
	return false
}

// fixForMissing chooses the advice for a missing effect by where the request's value was last seen.
func (calls requests) fixForMissing(carriers map[string][]*traffic, op *history.Op) string {
	switch records := carriers[op.Value]; {
	case len(carriers) == 0: // the messages do not show their values
		return fixAcceptLast + " " + fixAckAfterCommit
	case len(records) == 0 && calls.publishesRecorded(op.Client, carriers): // so this one was never sent
		return fixAcceptLast
	case len(records) == 0:
		return fixAcceptLast + " " + fixDurable
	case records[len(records)-1].Kind == history.AppDeliver: // a worker received it
		return fixAckAfterCommit
	case records[len(records)-1].Seq > 0: // a stream stored it, but it was never delivered
		return fixDurable
	case slices.ContainsFunc(records, func(x *traffic) bool { return x.Kind == history.AppDeliver && x.Stream != "" }):
		return fixAckAfterResult // a worker received it, and the publish of its result failed
	}
	return fixAcceptLast
}
