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

// This file builds the claims about the NATS traffic that the tap recorded. The checkers are in
// [check.Application]. A claim is made only if the history has something for it to check; otherwise
// the report lists it as not checked.

// Patience is the fault-free time within which an application must retry a publish, finish its work
// or reconnect.
const Patience = 20 * time.Second

// An aspect describes one claim about traffic.
type aspect struct {
	check.Aspect
	claim         string
	uncheckedNote string        // reported instead of the claim if there is nothing to check
	rule          *history.Rule // set only for check.AppFollows
}

func (a aspect) id() string { return "app-" + string(a.Aspect) }

// aspects returns the built-in aspects and one for each rule. Causes come before their symptoms,
// because this order breaks ties between failures of equal severity and time.
func aspects(rules []history.Rule) []aspect {
	list := []aspect{
		{check.AppReconnects, "Every connection of the application comes back, and tries all servers.",
			"Whether the application reconnects: none of its connections broke.", nil},
		{check.AppDuplicates, "The application stores no message twice.",
			"Lost and repeated publishes of the application: it sent no plain message to a stream.", nil},
		{check.AppPublishes, "The application repeats each publish until it is acknowledged.",
			"Lost and repeated publishes of the application: it sent no plain message to a stream.", nil},
		{check.AppAckWait, "The application finishes its work within AckWait.",
			"Whether work ends within AckWait: the application acknowledged no message.", nil},
		{check.AppKeepsUp, "The application is no slow consumer.",
			"Whether the application keeps up: it received no message.", nil},
		{check.AppReads, "Subscriptions, consumers and watchers get messages again after the faults.",
			"Whether subscriptions, consumers and watchers recover: none was seen to get a message after the faults.", nil},
	}
	for _, r := range rules {
		howMany := map[bool]string{false: "one message", true: "at least one message"}[r.OrMore]
		list = append(list, aspect{Aspect: check.AppFollows, rule: &r,
			claim: fmt.Sprintf("Each message on %s leads to %s on %s, matched by %s.", r.Each, howMany, r.LeadsTo, r.By)})
	}
	return list
}

// TrafficClaimIDs returns the IDs of the built-in traffic claims, which need no 'follows' rule.
func TrafficClaimIDs() (ids []string) {
	for _, a := range aspects(nil) {
		ids = append(ids, a.id())
	}
	return ids
}

// Traffic configures the checks on recorded traffic.
type Traffic struct {
	Follows  []history.Rule
	Servers  int // number of servers that each instance was given
	Patience time.Duration
	Skip     []string // IDs of disabled claims
}

func (t Traffic) checker(a aspect) check.Application {
	return check.Application{Aspect: a.Aspect, Rule: a.rule, Servers: t.Servers, PatienceSeconds: t.Patience.Seconds()}
}

// Claims returns the claims that can be checked against h, and report sentences about what cannot.
func (t Traffic) Claims(h *history.History) (claims []reports.Claim, unexamined []string) {
	watched := slices.ContainsFunc(h.Events, func(e history.Event) bool { return e.Name == watchedNote })
	for _, a := range aspects(t.Follows) {
		if slices.Contains(t.Skip, a.id()) {
			unexamined = append(unexamined, fmt.Sprintf("The claim %s, which is turned off: %s", a.id(), a.claim))
			continue
		}
		c := t.checker(a)
		c.MustReceive = watched && a.Aspect == check.AppReads
		judged, gaps := a.coverage(c, h)
		if judged {
			claims = append(claims, engine.Claim(a.id(), a.claim, c))
		}
		unexamined = append(unexamined, gaps...)
	}
	for _, x := range h.Traffic {
		if x.Kind == history.AppFull {
			unexamined = append(unexamined, fmt.Sprintf("The application's traffic after %.0f s: the record is full "+
				"at %d entries. Let it send less.", time.Duration(x.At).Seconds(), history.MaxTraffic))
		}
	}
	acks := slices.ContainsFunc(h.Traffic, func(x *history.Traffic) bool { return x.Kind == history.AppAck })
	verified := slices.ContainsFunc(h.Traffic, func(x *history.Traffic) bool { return x.Kind == history.AppEffect })
	if acks && len(t.Follows) == 0 && !verified {
		unexamined = append(unexamined, "Whether the work of acknowledged messages was done: no rule in 'follows' says "+
			"what a message leads to.")
	}
	return claims, slices.Compact(unexamined)
}

// coverage reports whether h has anything for the checker to check, and describes what stays
// unchecked.
func (a aspect) coverage(c check.Application, h *history.History) (checked bool, gaps []string) {
	if a.rule != nil {
		return true, nil
	}
	r := check.Judge(c, h)
	if r.Code == check.CodeNoOps {
		return false, []string{a.uncheckedNote}
	}
	if r.Verdict == check.Pass {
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
		return false
	}
	return slices.ContainsFunc(aspects(t.Follows), func(a aspect) bool {
		if a.Aspect == check.AppAckWait || a.Aspect == check.AppKeepsUp || slices.Contains(t.Skip, a.id()) {
			return false
		}
		r := check.Judge(t.checker(a), h)
		_, due := r.Figure(check.FigureRedeliveries)
		// Only reading the stream back proves that a message was skipped; until then it is a
		// warning.
		skipped := slices.ContainsFunc(r.Warnings, func(w check.Warning) bool { return w.Code == "maybe-skipped" })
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
