package reports

import (
	"strings"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/text"
)

// MaxQuoted is how many characters of a witness a reason quotes.
const MaxQuoted = 300

// Observed is the reason of a result. Where that only counts events, the first one follows.
func (p Proof) Observed(r ClaimResult) string {
	d := p.Diagnose(r)
	why := d.Observed
	if r.Result.Verdict != check.Fail || len(d.Evidence) == 0 {
		return why
	}
	switch r.Claim.Spec.Checker {
	case check.Assertions{}.Name(), check.Converged{}.Name(), check.Measured{}.Name(), check.Races{}.Name():
		if first := d.Evidence[0].Text; !strings.Contains(why, first) {
			why += " First: " + text.Sentence(text.Ellipsis(text.OneLine(first), MaxQuoted))
		}
	}
	return why
}

// ClaimIDs lists the IDs of the first claims, and counts the others.
func ClaimIDs(claims []ClaimResult) string {
	var ids []string
	for _, r := range claims {
		ids = append(ids, r.Claim.ID)
	}
	return text.SomeOf(ids)
}

// Caveat ends [Proof.Why], so that whoever quotes a verdict also quotes its warnings, and what it
// does not cover.
func (p Proof) Caveat() (s string) {
	for _, d := range p.Warnings() {
		s += " Warning: " + d.Observed
	}
	for _, what := range p.Evidence.NotExamined {
		s += " " + NotExaminedLabel + text.Sentence(what)
	}
	return s
}

// Reason is [Proof.Why] for reports that list the caveat on its own.
func (p Proof) Reason() string { return strings.TrimSuffix(p.Why, p.Caveat()) }

// NotExaminedLabel precedes each entry of [Evidence.NotExamined] in a report.
const NotExaminedLabel = "Not checked: "
