package reports

import (
	"slices"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/cause"
)

// trace makes [Proof.Diagnoses].
func (p Proof) trace(h *history.History) (all []Diagnosis) {
	failed := slices.DeleteFunc(p.Failed(), func(r ClaimResult) bool { return r.Claim.NegativeControl() })
	failures := converted(failed, func(r ClaimResult) cause.Failure {
		return cause.Failure{ID: r.Claim.ID, OfApp: r.Claim.aboutApp(), Spec: r.Claim.Spec, Result: r.Result,
			Harm: gravityOf(r)}
	})
	for _, chain := range cause.Chains(h, failures) {
		first := p.diagnoseCause(failed[chain.Failures[0]], chain)
		var consequences []Diagnosis
		for _, i := range chain.Failures[1:] {
			d := newDiagnosis(failed[i])
			d.Follows, d.Fix = first.Claim, "" // only the fix of its cause can help
			first.Consequences, consequences = append(first.Consequences, d.Claim), append(consequences, d)
		}
		all = append(append(all, first), consequences...)
	}
	return all
}

// diagnoseCause explains the failure with which a chain begins.
func (p Proof) diagnoseCause(r ClaimResult, chain cause.Chain) Diagnosis {
	d, exit := newDiagnosis(r), chain.Exit
	d.Fault = p.faultOf(r, chain.Disturbed)
	if exit == nil {
		return d
	}
	if r.Claim.ID == cause.ClaimExits {
		d.Observed, d.Fix = exit.Text, joinSome(" ", exit.Fix, d.Fix)
	} else {
		d.Observed, d.Fix = exit.Text+" As a result: "+d.Observed, exit.Fix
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
