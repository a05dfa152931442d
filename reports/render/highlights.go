package render

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/internal/ledger"
	"github.com/unibus/unibus/reports/text"
)

// lead is the reason of the status, for reports in which the diagnoses follow.
func lead(p reports.Proof) string {
	failed := claimsToDiagnose(p)
	if p.Status != reports.StatusFail || len(failed) == 0 {
		return p.Reason()
	}
	claims := reports.ClaimIDs(failed) + " failed."
	if !p.EndedEarly() {
		return claims
	}
	if step, cause, _ := strings.Cut(p.Stopped, `": `); len(p.Evidence.Errors) == 0 && isDiagnosed(p, cause) {
		return claims + " " + step + `".`
	}
	return p.Reason()
}

// isDiagnosed reports whether the evidence of a failure shows the cause of an early stop, so that the lead need not.
func isDiagnosed(p reports.Proof, cause string) bool {
	_, detail, ok := strings.Cut(cause, ": ") // the detail follows words such as "not converged after 1m0s"
	return ok && slices.ContainsFunc(p.Failures(), func(d reports.Diagnosis) bool {
		return len(d.Evidence) > 0 && strings.Contains(d.Evidence[0].Text, strings.TrimSuffix(detail, "."))
	})
}

const warningWord = "WARNING"

// warningsOf lists the warnings of a run. Of several scenarios it names the one of each.
func warningsOf(proofs []reports.Proof) (all []reports.Diagnosis) {
	for _, p := range proofs {
		for _, d := range p.Warnings() {
			if len(proofs) > 1 {
				d.Claim = p.Evidence.Name() + ": " + d.Claim
			}
			all = append(all, d)
		}
	}
	return all
}

// notExamined lists what the verdicts of a run do not cover, with the scenarios that did not run.
// Of several scenarios it names those that each sentence is about.
func notExamined(proofs []reports.Proof) []string {
	var all []string
	where := map[string][]string{}
	for _, p := range proofs {
		own := p.Evidence.NotExamined
		if p.Status == reports.StatusNotRun {
			own = []string{"The scenario did not run: " + p.Evidence.NotRun}
		}
		for _, s := range own {
			if s = text.Sentence(s); where[s] == nil {
				all = append(all, s)
			}
			where[s] = append(where[s], p.Evidence.Name())
		}
	}
	if len(proofs) > 1 {
		for i, s := range all {
			all[i] = strings.Join(where[s], ", ") + ": " + s
		}
	}
	return all
}

// highlights are the figures that a reader asks for first.
type highlights struct {
	Acked, Lost    int         // acknowledged writes of the test clients
	Messages, Keys bool        // which kinds of writes these are
	Gap            scopedValue // longest time without an acked write
	GapIn          string      // the scenario that it was measured in
	Return         scopedValue // longest time until the first ack, once writes were possible again
	ClientGap      scopedValue // longest time that one test client was not served
	Recovery       float64     // longest wait for convergence
	AppGap         float64     // longest time without a success of the user's application; 0 if there is none
	DeliveryGap    scopedValue // longest time without a delivery while messages waited
	Faults         int         // that were measured in force
	Actions        int         // of operators, whose effect was seen
	Doubt          bool        // a scenario did not pass, so something may be lost that Lost does not count

	Excused ledger.ReasonCounts // messages whose removal was expected

	AppRequests, AppMessages int // the application's accepted requests and published messages that were checked

	App               bool   // there is an application, whose publishes these are not
	Publishes, Failed int    // attempts, and those without an ack
	Errors            string // of these, in words; "" for several scenarios
}

func highlightsOfAll(proofs []reports.Proof) (all highlights) {
	all.Excused = ledger.ReasonCounts{}
	for _, p := range proofs {
		if p.Evidence.Variant == "" { // a negative control's figures say nothing about the build
			all.add(highlightsOf(p))
		}
		all.Doubt = all.Doubt || p.Doubtful()
	}
	return all
}

// highlightsOf reads them from the results of the claims that have a verdict.
func highlightsOf(p reports.Proof) highlights {
	h := highlights{GapIn: p.Evidence.Name(), Doubt: p.Doubtful(), Excused: excusedIn(p)}
	for _, f := range p.Faults {
		switch {
		case f.Noop || f.InForce == 0:
		case f.Action:
			h.Actions++
		default:
			h.Faults++
		}
	}
	acked, lost := map[string]int{}, map[string]int{} // by target: two claims may judge the same writes
	for _, r := range p.Claims {
		if r.Claim.NegativeControl() || r.Result.Verdict == check.Inconclusive {
			continue
		}
		h.App = h.App || r.Claim.AboutApp()
		own := r.Claim.Spec.Headline(r.Result)
		if own.Publishes > 0 {
			h.Publishes, h.Failed, h.Errors = own.Publishes, own.Failed, own.Errors
		}
		h.DeliveryGap = largest(h.DeliveryGap, newScopedValue(r.Claim, own.DeliveryGap))
		if wait, ok := r.Result.Figure("longest_wait_s"); ok && r.Claim.Spec.Checker == (check.Disruption{}).Name() {
			h.ClientGap = largest(h.ClientGap, newScopedValue(r.Claim, wait))
		}
		h.AppGap = max(h.AppGap, own.AppGap)
		h.AppRequests, h.AppMessages = max(h.AppRequests, own.AppRequests), max(h.AppMessages, own.AppMessages)
		if r.Claim.Information {
			continue
		}
		if c, ok := paramsOf[check.Availability](r.Claim); ok && c.WithinSeconds > 0 && c.MaxGapSeconds == 0 && r.Satisfied {
			// Its window begins within an outage, so it has not measured the whole gap.
			first, _ := r.Result.Figure("first_ok_s")
			h.Return, own.Gap = largest(h.Return, newScopedValue(r.Claim, first)), 0
		}
		if r.Claim.Spec.Checker == (check.ClientGaps{}).Name() {
			longest, _ := r.Result.Figure("longest_gap_s")
			h.ClientGap = largest(h.ClientGap, newScopedValue(r.Claim, longest))
		}
		if r.Claim.Spec.Checker == (check.Converged{}).Name() && r.Satisfied {
			longest, _ := r.Result.Figure("max_s")
			h.Recovery = max(h.Recovery, longest)
		}
		acked[own.Target], lost[own.Target] = max(acked[own.Target], own.Acked), max(lost[own.Target], own.Lost)
		h.Gap = largest(h.Gap, newScopedValue(r.Claim, own.Gap))
		if own.Acked > 0 {
			h.Keys, h.Messages = h.Keys || own.Keys, h.Messages || !own.Keys
		}
	}
	for target, n := range acked {
		h.Acked, h.Lost = h.Acked+n, h.Lost+lost[target]
	}
	return h
}

// excusedIn counts the messages that the claims have excused. Two claims may judge the same writes.
func excusedIn(p reports.Proof) ledger.ReasonCounts {
	all := ledger.ReasonCounts{}
	for _, reason := range ledger.Reasons {
		byTarget := map[string]int{}
		for _, r := range p.Claims {
			if n, ok := r.Result.Figure(reason.Figure()); ok && !r.Claim.NegativeControl() {
				target := cmp.Or(r.Claim.Spec.Headline(r.Result).Target, r.Claim.ID)
				byTarget[target] = max(byTarget[target], int(n))
			}
		}
		for _, n := range byTarget {
			all[reason] += n
		}
	}
	return all
}

// Gone counts the messages that are missing but not lost, such as "564 by max_msgs". It returns "" if there are none.
func (h highlights) Gone() string {
	if reasons := h.Excused.String(); reasons != "" {
		return "messages removed as expected, not lost: " + reasons
	}
	return ""
}

// add sums up scenarios. Return, ClientGap and Recovery are only shown for one.
func (h *highlights) add(o highlights) {
	h.Acked, h.Lost, h.Faults = h.Acked+o.Acked, h.Lost+o.Lost, h.Faults+o.Faults
	h.AppRequests, h.AppMessages = h.AppRequests+o.AppRequests, h.AppMessages+o.AppMessages
	h.Actions, h.App = h.Actions+o.Actions, h.App || o.App
	h.Messages, h.Keys = h.Messages || o.Messages, h.Keys || o.Keys
	h.AppGap, h.DeliveryGap = max(h.AppGap, o.AppGap), largest(h.DeliveryGap, o.DeliveryGap)
	for reason, n := range o.Excused {
		h.Excused[reason] += n
	}
	if o.Failed > 0 {
		if h.Errors = o.Errors; h.Failed > 0 {
			h.Errors = ""
		}
	}
	h.Publishes, h.Failed = h.Publishes+o.Publishes, h.Failed+o.Failed
	if o.Gap.Value > h.Gap.Value {
		h.Gap, h.GapIn = o.Gap, o.GapIn
	}
}

// Loss is "0 of 5,454 acknowledged writes lost (test clients' messages)". It is empty where no
// write was counted, and where a 0 would reassure the reader of a run that did not pass.
func (h highlights) Loss() string {
	if h.Acked == 0 || h.Doubt && h.Lost == 0 {
		return ""
	}
	var counted []string
	if h.Messages {
		counted = append(counted, "messages")
	}
	if h.Keys {
		counted = append(counted, "bucket writes")
	}
	whose := "test clients' "
	if h.App { // its messages count too
		whose = ""
	}
	return fmt.Sprintf("%s of %s acknowledged writes lost (%s%s)", text.Thousands(h.Lost),
		text.Thousands(h.Acked), whose, strings.Join(counted, " and "))
}

// Application is "your application: 230 accepted requests checked, 14 faults". It is empty for a run without an
// application.
func (h highlights) Application() string {
	if !h.App {
		return ""
	}
	var parts []string
	if h.AppRequests > 0 {
		parts = append(parts, text.Plural(h.AppRequests, "accepted request")+" checked")
	}
	if h.AppMessages > 0 {
		parts = append(parts, text.Plural(h.AppMessages, "published message")+" checked")
	}
	parts = append(parts, h.faultCounts()...)
	if h.AppGap > 0 {
		// The default faults come earlier and are not measured, because one of them cuts the application off on purpose.
		parts = append(parts, "longest outage during the file's faults "+text.Number(h.AppGap)+" s")
	}
	return labelled("your application: ", parts)
}

// Rest is "longest write gap 5.3 s (ORDERS), 6 faults". Next to an application it says whose figures these are, because
// the test clients' failed publishes would otherwise read like the application's outage.
func (h highlights) Rest() string {
	var parts []string
	if h.Publishes > 0 {
		parts = append(parts, text.Thousands(h.Failed)+" of "+text.Thousands(h.Publishes)+" publishes failed")
		if h.Errors != "" {
			parts[0] += " (" + h.Errors + ")"
		}
	}
	if h.Gap.Value > 0 {
		parts = append(parts, "longest write gap "+h.Gap.formatSeconds())
	}
	if h.Return.Value > 0 {
		parts = append(parts, "writes resumed within "+h.Return.formatSeconds())
	}
	if h.DeliveryGap.Value > 0 {
		parts = append(parts, "longest delivery gap "+h.DeliveryGap.formatSeconds())
	}
	if h.App {
		return labelled("test clients of chaos, not your application: ", parts)
	}
	return strings.Join(append(parts, h.faultCounts()...), ", ")
}

func (h highlights) faultCounts() (parts []string) {
	if h.Faults > 0 {
		parts = append(parts, text.Plural(h.Faults, "fault"))
	}
	if h.Actions > 0 {
		parts = append(parts, text.Plural(h.Actions, "operator action"))
	}
	return parts
}

// labelled joins parts after a label. It returns "" if there are none.
func labelled(label string, parts []string) string {
	if len(parts) == 0 {
		return ""
	}
	return label + strings.Join(parts, ", ")
}

// Times is Rest with the further times that the pages show for one scenario.
func (h highlights) Times() string {
	parts := []string{h.Rest()}
	if h.ClientGap.Value > 0 {
		parts = append(parts, "longest client wait "+h.ClientGap.formatSeconds())
	}
	if h.Recovery > 0 {
		parts = append(parts, "converged within "+text.Number(h.Recovery)+" s")
	}
	return text.JoinSome(", ", parts...)
}

// String has all figures on one line.
func (h highlights) String() string { return text.JoinSome(", ", h.Application(), h.Loss(), h.Rest()) }
