package conduct

import (
	"fmt"
	"math"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file describes why an instance exited, for package cause. It decides no verdict; restarts.go
// does that.

// An Exit describes an instance that exited by itself. The exits of a crash loop form a single Exit.
type Exit struct {
	Evidence
	Back    int64    // when the instance worked again, or math.MaxInt64
	Output  []string // the last lines that it logged
	Setback Evidence // the failed publish or lost connection that it did not recover from, or zero
	// LastAttempt is when the instance last tried the publish in Setback, or 0 if Setback is not a
	// publish.
	LastAttempt int64
	// Disturbed is when a fault may have hit the instance, or 0 if nothing suggests that one did.
	Disturbed int64
	Fix       string
}

// lastLines is the maximum length of Exit.Output.
const lastLines = 5

// Exits returns the exits that an instance made by itself, sorted by time.
func (r *Run) Exits(instance string) (all []Exit) {
	var records []*traffic
	for _, x := range r.history.Traffic {
		if x.Instance == instance {
			records = append(records, x)
		}
	}
	slices.SortStableFunc(records, byTime)
	started, back := 0, int64(0)
	for i, x := range records {
		if x.Kind == history.AppStart {
			started = i
		}
		if x.Kind == history.AppExit && x.By == history.ByApplication && x.At >= back {
			e := r.exit(records[started:i], x, records[i+1:])
			all, back = append(all, e), e.Back
		}
	}
	return all
}

// exit describes the exit x, given the records of its process and the later records of its instance.
func (r *Run) exit(records []*traffic, x *traffic, later []*traffic) Exit {
	e := Exit{Evidence: Evidence{Place: placeOf(x)}, Back: math.MaxInt64, Output: output(records),
		Fix: lookAtExit}
	then := "never worked again"
	if i := slices.IndexFunc(later, r.showsRecovery); i >= 0 {
		e.Back, then = later[i].At, "was started again"
	}
	e.Text = fmt.Sprintf("%s, and %s.", describeExit(x), then)

	workedAt := r.processOf(x).start
	for _, y := range records {
		if y.IsWork() && !unansweredAt(y, x.At) {
			workedAt = y.At
		}
	}
	switch s := findSetback(records, workedAt, x.At); {
	case s == nil:
		if r.unstable.Have(x.At) && r.faults.Overlap(between(workedAt, x.At)) {
			e.Disturbed = x.At
		}
	case s.Kind == history.AppPublish:
		e.Setback, e.Disturbed = Evidence{placeOf(s), describePublish(s)}, s.At
		e.LastAttempt = lastAttempt(s, records)
		if s.MsgID != "" { // without an id, an equal publish after the restart may be a new message
			e.LastAttempt = max(e.LastAttempt, lastAttempt(s, later))
		}
		e.Fix = fixExitAtPublish
	default:
		e.Setback, e.Disturbed = Evidence{placeOf(s), describeDisconnect(s)}, s.At
		e.Fix = fixExitAtDisconnect
	}
	restarted := slices.ContainsFunc(later, func(y *traffic) bool { return y.Kind == history.AppStart })
	if e.Setback.At > 0 && !restarted {
		e.Fix += " " + fixRestart
	}
	return e
}

// lastAttempt returns the time of the last record that publishes the same message as x, or 0.
func lastAttempt(x *traffic, records []*traffic) int64 {
	for _, y := range slices.Backward(records) {
		sameMessage := y.MsgID == x.MsgID && (x.MsgID != "" || payloadOf(y) == payloadOf(x))
		if y.Kind == history.AppPublish && y.Subject == x.Subject && sameMessage {
			return y.At
		}
	}
	return 0
}

func describeExit(x *traffic) string {
	return fmt.Sprintf("%s ended by itself at %s (%s)", x.Instance, seconds(x.At), x.Text)
}

// showsRecovery reports whether x shows that an instance works again: it completed some work, or it
// started and stayed up. A delivery does not count, since it may be the message that crashes the
// instance.
func (r *Run) showsRecovery(x *traffic) bool {
	switch x.Kind {
	case history.AppStart:
		return r.processOf(x).end-x.At >= semantics.AppAftermath
	case history.AppAck:
		return x.Text == history.SaidAck
	case history.AppDeliver:
		return false
	}
	return x.IsWork()
}

func output(records []*traffic) (lines []string) {
	for _, x := range records {
		if x.Kind == history.AppLog {
			lines = append(lines, x.Text)
		}
	}
	return lines[max(0, len(lines)-lastLines):]
}

// unansweredAt reports whether x is a publish that asked for a reply, and that the application had not
// seen succeed by the time at.
func unansweredAt(x *traffic, at int64) bool {
	if x.Kind != history.AppPublish || !x.Reply {
		return false
	}
	return !x.IsWork() || x.Fault != "" || x.Done > at
}

// findSetback returns the likely reason for an exit at end: the first failed publish or lost connection
// since the process last completed work, at workedAt. Failing that, it returns a recent failed publish
// that was never retried successfully, or nil.
func findSetback(records []*traffic, workedAt, end int64) *traffic {
	var first, givenUp *traffic
	repeated, recovered := map[content]bool{}, false
	for _, x := range slices.Backward(records) {
		recent := end-x.At <= semantics.AppAftermath
		message := content{subject: x.Subject, key: x.MsgID, digest: payloadOf(x)}
		inFlight := x.Outcome != history.Failed && x.Fault == "" && end-x.At < slowAck
		switch {
		case x.Kind == history.AppConnect:
			recovered = !recent
		case x.Kind == history.AppDisconnect:
			if x.By != history.ByApplication && x.At >= workedAt && !recovered {
				first = x
			}
		case x.Kind != history.AppPublish:
		case !unansweredAt(x, end):
			repeated[message] = true
		case inFlight: // the exit cut it short
		case x.At >= workedAt:
			first = x
		case recent && givenUp == nil && !repeated[message]:
			givenUp = x
		}
	}
	if first == nil {
		return givenUp
	}
	return first
}
