package gate

import (
	"slices"

	"github.com/unibus/unibus/reports"
)

// judged is a verified bundle with the proof that the gate computed for it.
type judged struct {
	Bundle
	proof *reports.Proof
}

// replaced reports whether b is an inconclusive attempt whose rerun is in all.
func (b judged) replaced(all []judged) bool {
	return slices.ContainsFunc(all, func(o judged) bool { return o.proof.Replaces(*b.proof) })
}

// lacksFirst reports whether b is a rerun whose first attempt is missing from all, or was not eligible for a rerun.
// Such a rerun could be hiding a failure.
func (b judged) lacksFirst(all []judged) bool {
	return b.proof.Evidence.Repeats != "" &&
		!slices.ContainsFunc(all, func(o judged) bool { return b.proof.Replaces(*o.proof) })
}
