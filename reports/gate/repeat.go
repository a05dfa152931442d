package gate

import (
	"slices"

	"github.com/unibus/unibus/reports"
)

// judged is a verified bundle with the gate's own judgement.
type judged struct {
	Bundle
	proof *reports.Proof
}

// replaced reports whether the bundle is inconclusive, and its repeat is among all.
func (b judged) replaced(all []judged) bool {
	return slices.ContainsFunc(all, func(o judged) bool { return o.proof.Replaces(*b.proof) })
}

// lacksFirst reports whether the bundle repeats a run that is not among all as an inconclusive one.
func (b judged) lacksFirst(all []judged) bool {
	return b.proof.Evidence.Repeats != "" &&
		!slices.ContainsFunc(all, func(o judged) bool { return b.proof.Replaces(*o.proof) })
}
