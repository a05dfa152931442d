package judge

import (
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/text"
)

// Conclude gives the status and the sentence at the top of the report.
func Conclude(p reports.Proof) (reports.Status, string) {
	t := p.Tally()
	ev := p.Evidence
	switch {
	case ev.NotRun != "":
		return reports.StatusNotRun, "Not run: " + text.Sentence(ev.NotRun)
	case len(ev.Errors) > 0:
		return reports.StatusInconclusive, whyNotPassed(p, t)
	case len(t.Failed) > 0:
		return reports.StatusFail, whyNotPassed(p, t)
	case len(t.Open) > 0:
		return reports.StatusInconclusive, whyNotPassed(p, t)
	case len(t.Blind) > 0:
		return reports.StatusInconclusive, "The checkers cannot be trusted here: " + strings.Join(t.Blind, "; ") + "."
	case len(t.Unjudged) > 0:
		return reports.StatusInconclusive, undetectedLossReason(t.Unjudged)
	case t.Claims+t.Controls == 0:
		return reports.StatusInconclusive, "The scenario makes no claims."
	}
	if id := duplicateID(ev.Claims); id != "" {
		return reports.StatusInconclusive, fmt.Sprintf("Two claims have the id %q.", id)
	}
	return reports.StatusPass, whyPassed(t)
}

// whyNotPassed puts causes before their consequences. A crash comes first. An early end comes
// before the outage that it describes, but after lost data and wrong answers.
func whyNotPassed(p reports.Proof, t reports.Tally) string {
	_, folded := p.Shown()
	failed := explain(p, t.Failed, "failed")
	if errs := p.Evidence.Errors; len(errs) > 0 {
		harness := p.Blame(errs[0])
		if p.WorstHarm() == check.HarmCrash {
			return text.JoinSome(" ", failed, p.Stopped, harness, reports.FoldedText(folded))
		}
		if failed != "" {
			failed = "These claims failed as well: " + reports.ClaimIDs(t.Failed) + "."
		}
		return text.JoinSome(" ", p.Stopped, harness, failed, reports.FoldedText(folded))
	}
	switch {
	case failed == "":
		open := explain(p, slices.DeleteFunc(t.Open, p.CutOff), "could not be checked")
		return text.JoinSome(" ", p.Stopped, reports.FoldedText(folded), open)
	case p.WorstHarm() < check.HarmOutage:
		return text.JoinSome(" ", failed, p.Stopped, reports.FoldedText(folded))
	case p.Stopped != "":
		failed = text.Plural(len(t.Failed), "claim") + " failed: " + reports.ClaimIDs(t.Failed) + "."
	}
	return text.JoinSome(" ", p.Stopped, failed, reports.FoldedText(folded))
}

// explain gives the reason of the first of some claims, and names its consequences and the others.
func explain(p reports.Proof, claims []reports.ClaimResult, what string) string {
	if len(claims) == 0 {
		return ""
	}
	r := claims[0]
	why := fmt.Sprintf("%s %s (%s): %s", r.Claim.ID, what, r.Result.Code, p.Observed(r))
	consequences := p.Diagnose(r).Consequences
	if len(consequences) > 0 {
		why += fmt.Sprintf(" As a consequence, %s %s.", text.SomeOf(consequences), what)
	}
	others := slices.DeleteFunc(slices.Clone(claims[1:]), func(other reports.ClaimResult) bool {
		return slices.Contains(consequences, other.Claim.ID)
	})
	if len(others) > 0 {
		why += fmt.Sprintf(" %s %s: %s.", text.Plural(len(others), "more claim"), what, reports.ClaimIDs(others))
	}
	return why
}

func whyPassed(t reports.Tally) string {
	var parts []string
	if t.Claims > 0 {
		parts = append(parts, fmt.Sprintf("%d of %s verified.", t.Verified, text.Plural(t.Claims, "claim")))
	}
	if t.Controls > 0 {
		parts = append(parts, text.Plural(t.Controls, "negative control")+" failed as expected.")
	}
	switch {
	case t.Corrupted > 0:
		parts = append(parts, selfTestText(t)+".")
	case t.Claims > 0:
		parts = append(parts, "Self-test: none of the checkers' corruptions applies to this history.")
	}
	return strings.Join(parts, " ")
}

func selfTestText(t reports.Tally) string {
	return fmt.Sprintf("Self-test: the checkers detected %d of %s", t.Detected,
		text.Plural(t.Corrupted, "corrupted history", "corrupted histories"))
}

func duplicateID(cs []reports.Claim) string {
	seen := map[string]bool{}
	for _, c := range cs {
		if seen[c.ID] {
			return c.ID
		}
		seen[c.ID] = true
	}
	return ""
}
