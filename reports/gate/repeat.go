package gate

import (
	"slices"

	"github.com/unibus/unibus/reports"
)

// judgedBundle is a verified bundle with the proof that the gate computed for it.
type judgedBundle struct {
	Bundle
	proof *reports.Proof
}

// wasRerun reports whether all has a rerun of b.
func (b judgedBundle) wasRerun(all []judgedBundle) bool {
	return slices.ContainsFunc(all, func(o judgedBundle) bool { return o.proof.IsRerunOf(*b.proof) })
}

// lacksFirstAttempt reports whether b is a rerun whose first attempt is missing from all. Such a rerun could be hiding
// a failure.
func (b judgedBundle) lacksFirstAttempt(all []judgedBundle) bool {
	return b.proof.Evidence.Repeats != "" &&
		!slices.ContainsFunc(all, func(o judgedBundle) bool { return b.proof.IsRerunOf(*o.proof) })
}

// addFirstAttempt adds the finding for a bundle whose scenario was rerun.
func (d *Decision) addFirstAttempt(b judgedBundle, policy Policy) {
	p := *b.proof
	if p.MayRerun() {
		d.add(b.Dir, Passed, "The rerun of %s counts instead of this inconclusive run: %s", p.Evidence.Scenario, p.Why)
		return
	}
	d.add(b.Dir, outcomeOf(policy, p), "%s was rerun, but no measured problem of the machine explains this first run: %s",
		p.Evidence.Scenario, p.Why)
}
