package reports

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/cause"
)

// This file groups a proof's failures by root cause. One event often fails several claims: if the application crashes,
// for example, its messages also stay unprocessed. Package cause links such failures into chains. The first failure of
// a chain gets the fault and the fix, and the others are reported as its consequences.
//
// A Proof is the stored outcome of a run, and a claim is one checked statement about the run. A Diagnosis explains a
// failed claim or a warning to the user, with witnesses as its evidence. A chain's root is a failure, a warning, or
// the exit of an application instance.

// traceCauses fills in [Proof.Diagnoses] and [Proof.Warned].
func (p *Proof) traceCauses(h *history.History) {
	warned := p.warningResults()
	// A negative control is a claim that is meant to fail, so it needs no diagnosis.
	failed := slices.DeleteFunc(p.Failed(), func(r ClaimResult) bool { return r.Claim.NegativeControl() })
	results := slices.Concat(warned, failed) // chains refer to these by index; the warnings come first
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
			d.Follows, d.Fix = first.Claim, "" // only fixing the root cause can help
			first.Consequences = append(first.Consequences, d.Claim)
			consequences = append(consequences, d)
		}
		if i := chain.Finding; chain.Exit == nil && i < len(warned) { // the root is a warning
			first = p.afterWarning(first, warned[i], chain)
			p.Warned[i].Consequences = slices.Concat(p.Warned[i].Consequences, []string{first.Claim}, first.Consequences)
		}
		p.Diagnoses = append(append(p.Diagnoses, first), consequences...)
	}
}

// afterWarning returns d prefixed with the warning that explains it.
func (p Proof) afterWarning(d Diagnosis, warning ClaimResult, chain cause.Chain) Diagnosis {
	warning.Result.Witnesses = []check.Witness{chain.Witness}
	w := p.diagnoseWarning(warning, chain.Exposure)
	d.Observed = w.Observed + asAResult + d.Observed
	d.Evidence = slices.Concat(w.Evidence, d.Evidence)
	d.Fault = w.Fault
	d.Fix = cmp.Or(w.Fix, d.Fix)
	return d
}

const asAResult = " As a result: "

// diagnoseCause returns the diagnosis of r, the first failure of chain.
func (p Proof) diagnoseCause(r ClaimResult, chain cause.Chain) Diagnosis {
	// If another event explains r only in part, put the unexplained witness second, where even the short form of a
	// diagnosis has it. It shows why r is not listed as a consequence.
	if unexplained := chain.Unexplained; unexplained.Text != "" {
		same := func(w check.Witness) bool { return w.At == unexplained.At && w.Text == unexplained.Text }
		others := slices.DeleteFunc(slices.Clone(r.Result.Witnesses), same)
		r.Result.Witnesses = slices.Insert(others, min(1, len(others)), unexplained)
	}
	d := newDiagnosis(r)
	exit := chain.Exit
	d.Fault = p.faultOf(r, chain.Exposure)
	if exit == nil {
		return d
	}
	if r.Claim.ID == cause.ClaimExits { // the failure is the exit itself, not a consequence of it
		d.Observed = exit.Text
		d.Fix = joinSome(" ", exit.Fix, d.Fix)
	} else {
		d.Observed = exit.Text + asAResult + d.Observed
		d.Fix = exit.Fix
	}
	// Begin the evidence with the setback that preceded the exit, if any, and the exit.
	leadUp := []check.Witness{{At: exit.Setback.At, Text: exit.Setback.Text}, {At: exit.At, Text: exit.Text}}
	leadUp = slices.DeleteFunc(leadUp, func(w check.Witness) bool { return w.Text == "" })
	d.Evidence = append(leadUp, d.Evidence...)
	d.Output = exit.Output
	return d
}

// diagnosisIndex returns the index of r's diagnosis in [Proof.Diagnoses], or len(p.Diagnoses) if r has none.
func (p Proof) diagnosisIndex(r ClaimResult) int {
	i := slices.IndexFunc(p.Diagnoses, func(d Diagnosis) bool { return d.Claim == r.Claim.ID && d.Code == r.Result.Code })
	if i < 0 {
		return len(p.Diagnoses)
	}
	return i
}
