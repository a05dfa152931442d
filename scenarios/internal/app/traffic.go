package app

import (
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
)

// This file builds the claims about the NATS traffic that the tap recorded. The checkers are in [check.Application],
// and each Aspect selects one of them. A claim is made only if the history has something for it to check; otherwise the
// report lists it as not checked.
//
// The tap is the proxy between the user's application and the nodes. A claim is a sentence about the run, with a
// checker that decides it from the recorded history.

// ReactionTimeout is the fault-free time within which an application must retry a publish, finish its work
// or reconnect.
const ReactionTimeout = 20 * time.Second

// A trafficClaimDef describes one claim about traffic.
type trafficClaimDef struct {
	check.Aspect
	claim         string
	uncheckedNote string        // reported instead of the claim if there is nothing to check
	rule          *history.Rule // a 'follows' rule; set only for check.AppFollows
}

func (a trafficClaimDef) id() string { return "app-" + string(a.Aspect) }

// trafficClaimDefs returns the built-in claims and one for each rule. Causes come before their symptoms,
// because this order breaks ties between failures of equal severity and time.
func trafficClaimDefs(rules []history.Rule) []trafficClaimDef {
	list := []trafficClaimDef{
		{Aspect: check.AppReconnects,
			claim:         "Every connection of the application comes back, and tries all servers.",
			uncheckedNote: "Whether the application reconnects: none of its connections broke."},
		{Aspect: check.AppDuplicates,
			claim:         "The application stores no message twice.",
			uncheckedNote: "Lost and repeated publishes of the application: it sent no plain message to a stream."},
		{Aspect: check.AppPublishes,
			claim:         "The application repeats each publish until it is acknowledged.",
			uncheckedNote: "Lost and repeated publishes of the application: it sent no plain message to a stream."},
		{Aspect: check.AppAckWait,
			claim:         "The application finishes its work within AckWait.",
			uncheckedNote: "Whether work ends within AckWait: the application acknowledged no message."},
		{Aspect: check.AppKeepsUp,
			claim:         "The application is no slow consumer.",
			uncheckedNote: "Whether the application keeps up: it received no message."},
		{Aspect: check.AppReads,
			claim: "Subscriptions, consumers and watchers get messages again after the faults.",
			uncheckedNote: "Whether subscriptions, consumers and watchers recover: " +
				"none was seen to get a message after the faults."},
	}
	for _, r := range rules {
		howMany := map[bool]string{false: "one message", true: "at least one message"}[r.OrMore]
		list = append(list, trafficClaimDef{Aspect: check.AppFollows, rule: &r,
			claim: fmt.Sprintf("Each message on %s leads to %s on %s, matched by %s.", r.Each, howMany, r.LeadsTo, r.By)})
	}
	return list
}

// TrafficClaimIDs returns the IDs of the built-in traffic claims, which need no 'follows' rule.
func TrafficClaimIDs() (ids []string) {
	for _, a := range trafficClaimDefs(nil) {
		ids = append(ids, a.id())
	}
	return ids
}

// Traffic configures the checks on recorded traffic.
type Traffic struct {
	Follows  []history.Rule // the user's statements that each message on one subject leads to one on another
	Servers  int            // number of servers that each instance was given
	Patience time.Duration  // how long the application may take to react; normally ReactionTimeout
	Skip     []string       // IDs of disabled claims
}

func (t Traffic) checker(a trafficClaimDef) check.Application {
	return check.Application{Aspect: a.Aspect, Rule: a.rule, Servers: t.Servers, PatienceSeconds: t.Patience.Seconds()}
}

// Claims returns the claims that can be checked against h, and report sentences about what cannot.
func (t Traffic) Claims(h *history.History) (claims []reports.Claim, unexamined []string) {
	// After the faults the harness gives the application time to recover, and records recoveryBeganNote; older histories
	// lack it. If there was such a period, MustReceive limits the claim app-reads to the subscriptions, consumers and
	// watchers that got a message after the last fault. The others are reported as not checked.
	hadRecoveryPeriod := slices.ContainsFunc(h.Events, func(e history.Event) bool { return e.Name == recoveryBeganNote })
	claims, unexamined = t.recordingLimit(h)
	recordingEndedEarly := len(claims) > 0
	for _, a := range trafficClaimDefs(t.Follows) {
		if slices.Contains(t.Skip, a.id()) {
			unexamined = append(unexamined, fmt.Sprintf("The claim %s, which is turned off: %s", a.id(), a.claim))
			continue
		}
		c := t.checker(a)
		c.MustReceive = hadRecoveryPeriod && a.Aspect == check.AppReads
		judged, gaps := a.coverage(c, h)
		if judged {
			claims = append(claims, engine.Claim(a.id(), a.claim, c))
		}
		if !recordingEndedEarly { // otherwise the notes would describe the recording, and not the application
			unexamined = append(unexamined, gaps...)
		}
	}
	hasAcks := slices.ContainsFunc(h.Traffic, func(x *history.Traffic) bool { return x.Kind == history.AppAck })
	hasEffects := slices.ContainsFunc(h.Traffic, func(x *history.Traffic) bool { return x.Kind == history.AppEffect })
	// An ack does not show that the work was done. That takes a 'follows' rule, or the output of a verify command.
	if hasAcks && len(t.Follows) == 0 && !hasEffects {
		unexamined = append(unexamined, "Whether the application processed the messages that it acked: no rule in "+
			"'follows' says what each message should produce.")
	}
	return claims, slices.Compact(unexamined) // AppDuplicates and AppPublishes have the same note
}

// recordingLimit handles a recording that has reached its limit. If that happened before the application had reacted
// to the faults, it returns a claim that is inconclusive, and that no setting turns off. Otherwise it returns a note.
func (t Traffic) recordingLimit(h *history.History) (claims []reports.Claim, unexamined []string) {
	full := slices.IndexFunc(h.Traffic, func(x *history.Traffic) bool { return x.Kind == history.AppFull })
	if full < 0 {
		return nil, nil
	}
	recorded := trafficClaimDef{Aspect: check.AppRecorded}
	if c := t.checker(recorded); check.Judge(c, h).Verdict != check.Pass {
		const statement = "The application's traffic is recorded during all faults."
		return []reports.Claim{engine.Claim(recorded.id(), statement, c)}, nil
	}
	return nil, []string{fmt.Sprintf("The application's traffic after %.0f s: recording stopped at the limit of %d "+
		"entries, after the last fault.", time.Duration(h.Traffic[full].At).Seconds(), history.MaxTraffic)}
}

// coverage reports whether h has anything for the checker to check, and describes what stays
// unchecked.
func (a trafficClaimDef) coverage(c check.Application, h *history.History) (checked bool, gaps []string) {
	if a.rule != nil {
		return true, nil
	}
	r := check.Judge(c, h)
	if r.Code == check.CodeNoOps { // the history has nothing for this checker
		return false, []string{a.uncheckedNote}
	}
	if r.Verdict == check.Pass { // the witnesses (examples) of a pass name what was not tested
		for _, untested := range r.Witnesses {
			gaps = append(gaps, untested.Text)
		}
	}
	return true, gaps
}

// verdictMayChange reports whether waiting longer could change a verdict: a redelivery is due, or
// the application has yet to reconnect, receive, retry a publish or finish its work. It runs the
// checkers as if the run ended now.
func (t Traffic) verdictMayChange(rec *history.Recorder) bool {
	h := snapshot(rec)
	h.Traffic = append(slices.Clip(h.Traffic), &history.Traffic{At: rec.Now(), Kind: history.AppEnd})
	if slices.ContainsFunc(h.Traffic, func(x *history.Traffic) bool { return x.Kind == history.AppFull }) {
		return false // the history is full, so later traffic would not be recorded
	}
	return slices.ContainsFunc(trafficClaimDefs(t.Follows), func(a trafficClaimDef) bool {
		// Waiting cannot undo a late ack or a slow consumer.
		if a.Aspect == check.AppAckWait || a.Aspect == check.AppKeepsUp || slices.Contains(t.Skip, a.id()) {
			return false
		}
		r := check.Judge(t.checker(a), h)
		_, due := r.Figure(check.FigureRedeliveries) // present only while a redelivery is due
		// Only reading the stream back proves that a message was skipped; until then it is a
		// warning.
		skipped := slices.ContainsFunc(r.Warnings, func(w check.Warning) bool { return w.Code == "maybe-skipped" })
		// Each of these codes says that something has not happened, and it still might.
		return due || skipped || slices.Contains([]string{"never-reconnected", "stays-silent", "publish-lost",
			"acked-without-work", "accepted-not-sent"}, r.Code)
	})
}

// snapshot returns a shallow copy of the history. It is safe to read while recording continues,
// because a recorder only appends.
func snapshot(rec *history.Recorder) *history.History {
	var now history.History
	rec.Last(func(h *history.History) { now = *h })
	return &now
}
