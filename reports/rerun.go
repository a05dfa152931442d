package reports

import (
	"slices"

	"github.com/unibus/unibus/reports/check"
)

// This file decides whether a scenario may be rerun. [Proof.Culprit] explains why the rules are strict.
//
// A stall is a period in which the test machine's CPU or disk did not respond in time. A timing claim that is missed
// during a stall says nothing about the build, so it is inconclusive, and the scenario may be rerun once.
//
// A Proof is the stored outcome of a run, with a result for each claim (a checked statement about the run). A
// self-test plants an error in the history, which a checker must then detect.

// Stalled reports whether the claim has no verdict because the machine stalled.
func (r ClaimResult) Stalled() bool { return r.Result.Code == check.CodeStalled }

// lacksFinalRead reports whether the claim lacks a usable final read of the data, which would have revealed a loss.
func (r ClaimResult) lacksFinalRead() bool {
	return slices.Contains([]string{check.CodeNoDrain, check.CodeDrainPartial, check.CodeOpsAfterDrain,
		check.CodeNoReplicas}, r.Result.Code)
}

// Stalled reports whether the proof is inconclusive only because the machine stalled.
//
// At least one claim must blame a stall. Every other claim must be satisfied, be only informative, or have been cut
// off by the early end of the run. A missing final read is never excused, because it could hide a loss.
func (p Proof) Stalled() bool {
	undetected := func(t SelfTest) bool { return !t.Detected && !t.Skipped }
	if p.Status != StatusInconclusive || len(p.Evidence.Errors) > 0 || slices.ContainsFunc(p.SelfTests, undetected) {
		return false
	}
	stalled := false
	for _, r := range p.Claims {
		// CodeNoMark from the Preconditions checker means that the run ended early. If a stall explained that, the
		// checker would have reported a different code.
		unexplainedEnd := r.Claim.Spec.Checker == check.Preconditions{}.Name() && r.Result.Code == check.CodeNoMark
		switch {
		case r.Satisfied || r.Claim.Information:
		case r.Stalled():
			stalled = true
		case unexplainedEnd || r.lacksFinalRead() || !p.CutOff(r):
			return false
		}
	}
	return stalled
}

// IsRerunOf reports whether p was run in place of first. That does not mean that it may count; see [Proof.Replaces].
func (p Proof) IsRerunOf(first Proof) bool {
	// Repeats is the evidence digest of the attempt that a rerun replaces.
	return p.Evidence.Repeats != "" && p.Evidence.Repeats == first.EvidenceDigest &&
		p.Evidence.Scenario == first.Evidence.Scenario
}

// Replaces reports whether p is a valid rerun of first, and counts instead of it.
func (p Proof) Replaces(first Proof) bool { return p.IsRerunOf(first) && first.MayRerun() }

// Unfinished reports whether the scenario could not run, or was interrupted before it showed a failure.
func (p Proof) Unfinished() bool { return p.Status == StatusNotRun || p.Culprit() == CulpritInterrupt }

// MayRerun reports whether a rerun may replace p: the machine has spoilt p, and p is not itself a rerun.
func (p Proof) MayRerun() bool { return p.Culprit() == CulpritMachine && p.Evidence.Repeats == "" }
