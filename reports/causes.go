package reports

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/cause"
	"github.com/unibus/unibus/reports/text"
)

// This file groups a run's failed claims by root cause. One event often fails several claims, and separate diagnoses
// would send the user after problems that are only symptoms. For example:
//
//	the application crashes       the root cause; its diagnosis gets the fault and the fix
//	  messages stay unprocessed   a consequence; its diagnosis only points to the root cause
//
// A [Proof] is the checked result of one scenario run, with a verdict for each claim. A witness ([check.Witness]) is a
// piece of the run's history that shows a verdict. A [Diagnosis] explains a failed claim or a warning to the user:
// which fault preceded it, what happened, and what to do.
//
// Package cause finds the chains of cause and consequence. The root of a chain is a failure, a warning, or the exit of
// an application instance. The package also narrows down the faults that may be blamed for the root, which it calls the
// exposure.

// TraceCauses fills in [Proof.Diagnoses] and [Proof.Warned].
func (p *Proof) TraceCauses(h *history.History) {
	warnings := p.warningResults()
	// A negative control is a claim that is meant to fail, so it needs no diagnosis.
	failures := slices.DeleteFunc(p.Failed(), func(r ClaimResult) bool { return r.Claim.NegativeControl() })

	// Chains refer to results by index. The warnings come first, so a warning has the same index in p.Warned.
	results := slices.Concat(warnings, failures)
	isWarning := func(index int) bool { return index < len(warnings) }
	var findings []cause.Finding
	for i, r := range results {
		findings = append(findings, cause.Finding{ID: r.Claim.ID, OfApp: r.Claim.AboutApp(), Warning: isWarning(i),
			Spec: r.Claim.Spec, Result: r.Result, Harm: r.Harm()})
	}
	chains, warningExposures := cause.Trace(h, findings)

	for i, r := range warnings {
		p.Warned = append(p.Warned, p.diagnoseWarning(r, warningExposures[i]))
	}
	for _, chain := range chains {
		first, consequences := p.diagnoseChain(chain, results)
		rootIndex := chain.RootIndex // valid only if the root is not an exit
		if chain.Exit == nil && isWarning(rootIndex) {
			first = p.afterWarning(first, warnings[rootIndex], chain)
			warning := &p.Warned[rootIndex]
			warning.Consequences = slices.Concat(warning.Consequences, []string{first.Claim}, first.Consequences)
		}
		p.Diagnoses = append(p.Diagnoses, first)
		p.Diagnoses = append(p.Diagnoses, consequences...)
	}
}

// diagnoseChain returns the diagnoses of the chain's first failure and of the other failures, linked to each other.
// chain.Failures holds indexes into results.
func (p Proof) diagnoseChain(chain cause.Chain, results []ClaimResult) (first Diagnosis, consequences []Diagnosis) {
	first = p.diagnoseCause(results[chain.Failures[0]], chain)
	for _, i := range chain.Failures[1:] {
		d := newDiagnosis(results[i])
		d.Follows = first.Claim
		d.Fix = "" // only fixing the root cause can help
		first.Consequences = append(first.Consequences, d.Claim)
		consequences = append(consequences, d)
	}
	return first, consequences
}

// afterWarning returns d prefixed with the warning that explains it.
func (p Proof) afterWarning(d Diagnosis, warning ClaimResult, chain cause.Chain) Diagnosis {
	warning.Result.Witnesses = []check.Witness{chain.Witness} // only the piece of evidence that is the chain's root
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
		d.Fix = text.JoinSome(" ", exit.Fix, d.Fix)
	} else {
		d.Observed = exit.Text + asAResult + d.Observed
		d.Fix = exit.Fix
	}
	// Begin the evidence with the failed publish or lost connection that led to the exit, if any, and the exit.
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
