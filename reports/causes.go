package reports

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/cause"
)

// trace makes [Proof.Diagnoses] and [Proof.Warned].
func (p *Proof) trace(h *history.History) {
	warned := p.warningResults()
	failed := slices.DeleteFunc(p.Failed(), func(r ClaimResult) bool { return r.Claim.NegativeControl() })
	results := slices.Concat(warned, failed)
	var findings []cause.Finding
	for i, r := range results {
		findings = append(findings, cause.Finding{ID: r.Claim.ID, OfApp: r.Claim.aboutApp(), Warning: i < len(warned),
			Spec: r.Claim.Spec, Result: r.Result, Harm: gravityOf(r)})
	}
	chains, exposures := cause.Trace(h, findings)
	for i, r := range warned {
		p.Warned = append(p.Warned, p.diagnoseWarning(r, exposures[i]))
	}
	for _, chain := range chains {
		first := p.diagnoseCause(results[chain.Failures[0]], chain)
		var consequences []Diagnosis
		for _, i := range chain.Failures[1:] {
			d := newDiagnosis(results[i])
			d.Follows, d.Fix = first.Claim, "" // only the fix of its cause can help
			first.Consequences, consequences = append(first.Consequences, d.Claim), append(consequences, d)
		}
		if i := chain.Finding; chain.Exit == nil && i < len(warned) {
			first = p.afterWarning(first, warned[i], chain)
			p.Warned[i].Consequences = slices.Concat(p.Warned[i].Consequences, []string{first.Claim}, first.Consequences)
		}
		p.Diagnoses = append(append(p.Diagnoses, first), consequences...)
	}
}

// afterWarning lets a diagnosis begin with the warning that explains it.
func (p Proof) afterWarning(d Diagnosis, warning ClaimResult, chain cause.Chain) Diagnosis {
	warning.Result.Witnesses = []check.Witness{chain.Witness}
	w := p.diagnoseWarning(warning, chain.Exposure)
	d.Observed, d.Evidence = w.Observed+asAResult+d.Observed, slices.Concat(w.Evidence, d.Evidence)
	d.Fault, d.Fix = w.Fault, cmp.Or(w.Fix, d.Fix)
	return d
}

const asAResult = " As a result: "

// diagnoseCause explains the failure with which a chain begins.
func (p Proof) diagnoseCause(r ClaimResult, chain cause.Chain) Diagnosis {
	if own := chain.Unexplained; own.Text != "" { // it shows why this is no consequence
		same := func(w check.Witness) bool { return w.At == own.At && w.Text == own.Text }
		others := slices.DeleteFunc(slices.Clone(r.Result.Witnesses), same)
		r.Result.Witnesses = slices.Insert(others, min(1, len(others)), own)
	}
	d, exit := newDiagnosis(r), chain.Exit
	d.Fault = p.faultOf(r, chain.Exposure)
	if exit == nil {
		return d
	}
	if r.Claim.ID == cause.ClaimExits {
		d.Observed, d.Fix = exit.Text, joinSome(" ", exit.Fix, d.Fix)
	} else {
		d.Observed, d.Fix = exit.Text+asAResult+d.Observed, exit.Fix
	}
	story := []check.Witness{{At: exit.Setback.At, Text: exit.Setback.Text}, {At: exit.At, Text: exit.Text}}
	story = slices.DeleteFunc(story, func(w check.Witness) bool { return w.Text == "" })
	d.Evidence, d.Output = append(story, d.Evidence...), exit.Output
	return d
}

// rank is the index of a claim in [Proof.Diagnoses], or their number if it has none.
func (p Proof) rank(r ClaimResult) int {
	i := slices.IndexFunc(p.Diagnoses, func(d Diagnosis) bool { return d.Claim == r.Claim.ID && d.Code == r.Result.Code })
	if i < 0 {
		return len(p.Diagnoses)
	}
	return i
}
