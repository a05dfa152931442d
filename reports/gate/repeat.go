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

// replacedByRerun reports whether b is an inconclusive attempt whose rerun is in all.
func (b judgedBundle) replacedByRerun(all []judgedBundle) bool {
	return slices.ContainsFunc(all, func(o judgedBundle) bool { return o.proof.Replaces(*b.proof) })
}

// lacksFirstAttempt reports whether b is a rerun whose first attempt is missing from all, or was not eligible for a
// rerun. Such a rerun could be hiding a failure.
func (b judgedBundle) lacksFirstAttempt(all []judgedBundle) bool {
	return b.proof.Evidence.Repeats != "" &&
		!slices.ContainsFunc(all, func(o judgedBundle) bool { return b.proof.Replaces(*o.proof) })
}
