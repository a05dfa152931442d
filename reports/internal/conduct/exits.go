package conduct

import (
	"fmt"
	"math"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// This file finds the probable reason why an instance (one replica of the user's application) exited by itself, so
// that package cause can link the exit to a fault and suggest a fix. It decides no verdict; restarts.go does that.
//
// It reads the instance's records: its starts, exits, log lines and NATS traffic. In them it looks for a setback, which
// is a failed publish or a lost connection that the process did not recover from. A process is one execution of an
// instance, and its work is what shows progress: a delivery, a response, a message get or a successful publish.

// An Exit describes an instance that exited by itself. The exits of a crash loop form a single Exit.
type Exit struct {
	Evidence
	RecoveredAt int64    // when the instance worked again, or math.MaxInt64
	Output      []string // the last lines that it logged
	Setback     Evidence // the failed publish or lost connection that it did not recover from, or zero
	// LastAttemptAt is when the instance last tried the publish in Setback, or 0 if Setback is not a
	// publish.
	LastAttemptAt int64
	// DisturbedAt is when a fault may have hit the instance, or 0 if nothing suggests that one did.
	DisturbedAt int64
	Fix         string // advice for the application's developer
}

// maxOutputLines is the maximum length of Exit.Output.
const maxOutputLines = 5

// Exits returns the exits that an instance made by itself, sorted by time.
func (r *Run) Exits(instance string) (exits []Exit) {
	var records []*traffic
	for _, x := range r.history.Traffic {
		if x.Instance == instance {
			records = append(records, x)
		}
	}
	slices.SortStableFunc(records, byTime)
	startIndex := 0       // the index of the current process's start
	var recoveredAt int64 // when the instance recovered from its last exit; exits before then are a crash loop
	for i, x := range records {
		if x.Kind == history.AppStart {
			startIndex = i
		}
		if x.Kind == history.AppExit && x.By == history.ByApplication && x.At >= recoveredAt {
			e := r.newExit(records[startIndex:i], x, records[i+1:])
			exits = append(exits, e)
			recoveredAt = e.RecoveredAt
		}
	}
	return exits
}

// newExit describes the exit x, given the records of its process and the later records of its instance.
func (r *Run) newExit(records []*traffic, x *traffic, later []*traffic) Exit {
	e := Exit{Evidence: Evidence{Place: placeOf(x)}, RecoveredAt: math.MaxInt64, Output: lastLogLines(records),
		Fix: lookAtExit}
	outcome := "never worked again"
	if i := slices.IndexFunc(later, r.showsRecovery); i >= 0 {
		e.RecoveredAt = later[i].At
		outcome = "was started again"
	}
	e.Text = fmt.Sprintf("%s, and %s.", describeExit(x), outcome)

	// workedAt is when the process last made progress.
	workedAt := r.processOf(x).start
	for _, record := range records {
		if record.IsWork() && !unansweredAt(record, x.At) {
			workedAt = record.At
		}
	}
	switch setback := findSetback(records, workedAt, x.At); {
	case setback == nil: // suspect a fault only if the exit was close to one, with no work in between
		if r.unstablePeriods.Contain(x.At) && r.faults.Overlap(between(workedAt, x.At)) {
			e.DisturbedAt = x.At
		}
	case setback.Kind == history.AppPublish:
		e.Setback = Evidence{Place: placeOf(setback), Text: describePublish(setback)}
		e.DisturbedAt = setback.At
		e.LastAttemptAt = lastAttempt(setback, records)
		if setback.MsgID != "" { // without an id, an equal publish after the restart may be a new message
			e.LastAttemptAt = max(e.LastAttemptAt, lastAttempt(setback, later))
		}
		e.Fix = fixExitAtPublish
	default:
		e.Setback = Evidence{Place: placeOf(setback), Text: describeDisconnect(setback)}
		e.DisturbedAt = setback.At
		e.Fix = fixExitAtDisconnect
	}
	restarted := slices.ContainsFunc(later, func(record *traffic) bool { return record.Kind == history.AppStart })
	if e.Setback.At > 0 && !restarted {
		e.Fix += " " + fixRestart
	}
	return e
}

// lastAttempt returns the time of the last record that publishes the same message as x, or 0.
func lastAttempt(x *traffic, records []*traffic) int64 {
	for _, y := range slices.Backward(records) {
		sameMessage := y.MsgID == x.MsgID && (x.MsgID != "" || payloadDigest(y) == payloadDigest(x))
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
	case history.AppStart: // the new process outlived the period in which a fault can still have effects
		return r.processOf(x).end-x.At >= semantics.AppAftermath
	case history.AppAck:
		return x.Text == history.SaidAck // as opposed to a nak, for example
	case history.AppDeliver:
		return false
	}
	return x.IsWork()
}

func lastLogLines(records []*traffic) (lines []string) {
	for _, x := range records {
		if x.Kind == history.AppLog {
			lines = append(lines, x.Text)
		}
	}
	return lines[max(0, len(lines)-maxOutputLines):]
}

// unansweredAt reports whether x is a publish that asked for a reply, and that the application had not
// seen succeed by the time at.
func unansweredAt(x *traffic, at int64) bool {
	if x.Kind != history.AppPublish || !x.Reply {
		return false
	}
	// The publish failed, a fault dropped it or its reply, or the reply came (x.Done) too late.
	return !x.IsWork() || x.Fault != "" || x.Done > at
}

// findSetback returns the likely reason for an exit at end: the first failed publish or lost connection
// since the process last completed work, at workedAt. Failing that, it returns a recent failed publish
// that was never retried successfully, or nil.
//
// It walks backwards, so that a retry is seen before the attempt that failed.
func findSetback(records []*traffic, workedAt, end int64) *traffic {
	var earliest, abandonedPublish *traffic
	succeededLater := map[content]bool{}
	recovered := false
	for _, x := range slices.Backward(records) {
		recent := end-x.At <= semantics.AppAftermath // the time that elections and reconnects may take
		message := content{subject: x.Subject, key: x.MsgID, digest: payloadDigest(x)}
		// A publish may still have been waiting for its ack if nothing failed it and it was sent just before the exit.
		inFlight := x.Outcome != history.Failed && x.Fault == "" && end-x.At < slowAckThreshold
		switch {
		case x.Kind == history.AppConnect:
			recovered = !recent // a process that reconnected long before its exit has recovered from earlier disconnects
		case x.Kind == history.AppDisconnect:
			if x.By != history.ByApplication && x.At >= workedAt && !recovered {
				earliest = x
			}
		case x.Kind != history.AppPublish:
		case !unansweredAt(x, end):
			succeededLater[message] = true
		case inFlight: // the exit cut it short
		case x.At >= workedAt:
			earliest = x
		case recent && abandonedPublish == nil && !succeededLater[message]:
			abandonedPublish = x
		}
	}
	if earliest == nil {
		return abandonedPublish
	}
	return earliest
}
