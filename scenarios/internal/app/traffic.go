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

// Patience is the time without a fault in which an application must repeat a publish, finish its work
// or reconnect.
const Patience = 20 * time.Second

// aspect is one claim about traffic.
type aspect struct {
	check.Aspect
	claim, lacking string
	rule           *history.Rule
}

func (a aspect) id() string { return "app-" + string(a.Aspect) }

// aspects has causes before their symptoms: that is the order of failures with the same harm and time.
func aspects(rules []history.Rule) []aspect {
	all := []aspect{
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
		all = append(all, aspect{Aspect: check.AppFollows, rule: &r,
			claim: fmt.Sprintf("Each message on %s leads to %s on %s, matched by %s.", r.Each, howMany, r.LeadsTo, r.By)})
	}
	return all
}

// TrafficClaimIDs lists the claims about traffic that need no rule.
func TrafficClaimIDs() (ids []string) {
	for _, a := range aspects(nil) {
		ids = append(ids, a.id())
	}
	return ids
}

// Traffic says how recorded traffic is judged.
type Traffic struct {
	Follows  []history.Rule
	Servers  int // that each instance was given
	Patience time.Duration
	Skip     []string // ids of claims
}

func (t Traffic) checker(a aspect) check.Application {
	return check.Application{Aspect: a.Aspect, Rule: a.rule, Servers: t.Servers, PatienceSeconds: t.Patience.Seconds()}
}

// Claims returns those for which h has something to judge, and sentences about the others.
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

// coverage reports whether h has something for the checker to judge, and says what it leaves out.
func (a aspect) coverage(c check.Application, h *history.History) (judged bool, gaps []string) {
	if a.rule != nil {
		return true, nil
	}
	r := check.Judge(c, h)
	if r.Code == check.CodeNoOps {
		return false, []string{a.lacking}
	}
	if r.Verdict == check.Pass {
		for _, untested := range r.Witnesses {
			gaps = append(gaps, untested.Text)
		}
	}
	return true, gaps
}

// unsettled reports whether more time may change a verdict: a redelivery is due, or the application
// has yet to reconnect, to read, to repeat a publish or to finish its work.
func (t Traffic) unsettled(rec *history.Recorder) bool {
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
		// Only the read-back proves a skip, so until then it is a warning.
		skipped := slices.ContainsFunc(r.Warnings, func(w check.Warning) bool { return w.Code == "maybe-skipped" })
		return due || skipped || slices.Contains([]string{"never-reconnected", "stays-silent", "publish-lost",
			"acked-without-work", "accepted-not-sent"}, r.Code)
	})
}

// snapshot can be read while the record grows: a recorder only appends.
func snapshot(rec *history.Recorder) *history.History {
	var now history.History
	rec.Last(func(h *history.History) { now = *h })
	return &now
}
