package reports

import (
	"slices"

	"github.com/unibus/unibus/reports/check"
)

// This file decides whether a scenario may be rerun. The rules are strict, so that a rerun cannot hide a bug.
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

// Replaces reports whether p is a valid rerun of first, and counts instead of it. Only an inconclusive attempt may be
// rerun, and only once.
func (p Proof) Replaces(first Proof) bool {
	// Repeats is the evidence digest of the attempt that a rerun replaces.
	return p.Evidence.Repeats != "" && p.Evidence.Repeats == first.EvidenceDigest &&
		p.Evidence.Scenario == first.Evidence.Scenario && first.MayRerun()
}

// Unfinished reports whether the scenario could not run, or was interrupted before it showed a failure.
func (p Proof) Unfinished() bool {
	return p.Status == StatusNotRun || p.Evidence.Interrupted && !p.Accuses()
}

// MayRerun reports whether a rerun may replace p: p is an inconclusive first attempt that shows no failure.
func (p Proof) MayRerun() bool {
	// Evidence.Repeats is set if p is itself a rerun.
	return p.Status == StatusInconclusive && p.Evidence.Repeats == "" && !p.Accuses()
}

// Accuses reports whether the proof shows a failure of the build, even if its status is not [StatusFail].
//
// A harness error makes a proof inconclusive, because it can explain an outage, or replicas that had no time to catch
// up. It cannot explain a crash, data loss or a wrong answer, so those still count against the build.
func (p Proof) Accuses() bool {
	return p.Status == StatusFail || slices.ContainsFunc(p.Claims, func(r ClaimResult) bool {
		comparedTooSoon := r.Claim.Spec.Checker == check.ReplicaAgreement{}.Name() && p.EndedEarly()
		// Lower is graver: crashes, lost or altered data and wrong answers rank below HarmOutage, and all else does
		// not.
		return r.Harm() < check.HarmOutage && !comparedTooSoon
	})
}
