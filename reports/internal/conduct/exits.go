package conduct

import (
	"fmt"
	"math"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
)

// Exit is an instance that ended by itself. It stands for the further exits of a crash loop too.
type Exit struct {
	Evidence
	Back    int64    // when the instance worked again, or math.MaxInt64
	Output  []string // its last lines
	Setback Evidence // the failed publish or lost connection that it did not get over; zero for none
	// LastAttempt is when the instance last tried the publish of Setback; 0 if Setback is no publish.
	LastAttempt int64
	// Disturbed is the time at which a fault may have struck it; 0 if the record suggests none.
	Disturbed int64
	Fix       string
}

// lastLines is how much of its output an exit shows.
const lastLines = 5

// Exits lists those of one instance in the order of time.
func (r *Run) Exits(instance string) (all []Exit) {
	var own []*traffic
	for _, x := range r.history.Traffic {
		if x.Instance == instance {
			own = append(own, x)
		}
	}
	slices.SortStableFunc(own, byTime)
	started, back := 0, int64(0)
	for i, x := range own {
		if x.Kind == history.AppStart {
			started = i
		}
		if x.Kind == history.AppExit && x.By == history.ByApplication && x.At >= back {
			e := r.exit(own[started:i], x, own[i+1:])
			all, back = append(all, e), e.Back
		}
	}
	return all
}

// exit describes x by the records of its life, and by the later ones of its instance.
func (r *Run) exit(life []*traffic, x *traffic, later []*traffic) Exit {
	e := Exit{Evidence: Evidence{Place: placeOf(x)}, Back: math.MaxInt64, Output: output(life),
		Fix: lookAtExit}
	then := "never worked again"
	if i := slices.IndexFunc(later, r.showsReturn); i >= 0 {
		e.Back, then = later[i].At, "was started again"
	}
	e.Text = fmt.Sprintf("%s, and %s.", endedByItself(x), then)

	worked := r.lifeOf(x).start
	for _, y := range life {
		if y.IsWork() && !unansweredAt(y, x.At) {
			worked = y.At
		}
	}
	switch s := setback(life, worked, x.At); {
	case s == nil:
		if r.disturbed.Have(x.At) && r.faults.Overlap(between(worked, x.At)) {
			e.Disturbed = x.At
		}
	case s.Kind == history.AppPublish:
		e.Setback, e.Disturbed = Evidence{placeOf(s), published(s)}, s.At
		e.LastAttempt = lastAttempt(s, life)
		if s.MsgID != "" { // without an id, an equal publish after the restart may be a new message
			e.LastAttempt = max(e.LastAttempt, lastAttempt(s, later))
		}
		e.Fix = fixExitAtPublish
	default:
		e.Setback, e.Disturbed = Evidence{placeOf(s), disconnected(s)}, s.At
		e.Fix = fixExitAtDisconnect
	}
	restarted := slices.ContainsFunc(later, func(y *traffic) bool { return y.Kind == history.AppStart })
	if e.Setback.At > 0 && !restarted {
		e.Fix += " " + fixRestart
	}
	return e
}

// lastAttempt returns the time of the last of some records that publishes the same message as x, or 0.
func lastAttempt(x *traffic, records []*traffic) int64 {
	for _, y := range slices.Backward(records) {
		sameMessage := y.MsgID == x.MsgID && (x.MsgID != "" || payloadOf(y) == payloadOf(x))
		if y.Kind == history.AppPublish && y.Subject == x.Subject && sameMessage {
			return y.At
		}
	}
	return 0
}

func endedByItself(x *traffic) string {
	return fmt.Sprintf("%s ended by itself at %s (%s)", x.Instance, seconds(x.At), x.Text)
}

// showsReturn reports whether an instance is back: it gets work done, or it starts and stays. A delivery shows
// nothing, since it may be the very message at which the instance crashes.
func (r *Run) showsReturn(x *traffic) bool {
	switch x.Kind {
	case history.AppStart:
		return r.lifeOf(x).end-x.At >= semantics.AppAftermath
	case history.AppAck:
		return x.Text == history.SaidAck
	case history.AppDeliver:
		return false
	}
	return x.IsWork()
}

func output(life []*traffic) (lines []string) {
	for _, x := range life {
		if x.Kind == history.AppLog {
			lines = append(lines, x.Text)
		}
	}
	return lines[max(0, len(lines)-lastLines):]
}

// unansweredAt reports whether x is a publish whose success the application had not seen by a time.
func unansweredAt(x *traffic, at int64) bool {
	if x.Kind != history.AppPublish || !x.Reply {
		return false
	}
	return !x.IsWork() || x.Fault != "" || x.Done > at
}

// setback returns the first failed publish or lost connection after the last work of a life. If other work went on
// until the end, it returns a recent publish that was given up, or nil.
func setback(life []*traffic, worked, end int64) *traffic {
	var first, givenUp *traffic
	repeated, gotOver := map[content]bool{}, false
	for _, x := range slices.Backward(life) {
		recent := end-x.At <= semantics.AppAftermath
		message := content{subject: x.Subject, key: x.MsgID, digest: payloadOf(x)}
		inFlight := x.Outcome != history.Failed && x.Fault == "" && end-x.At < slowAck
		switch {
		case x.Kind == history.AppConnect:
			gotOver = !recent
		case x.Kind == history.AppDisconnect:
			if x.By != history.ByApplication && x.At >= worked && !gotOver {
				first = x
			}
		case x.Kind != history.AppPublish:
		case !unansweredAt(x, end):
			repeated[message] = true
		case inFlight: // the exit cut it short
		case x.At >= worked:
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
