package reports

import (
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// A stall is a period in which the test machine's CPU or disk did not respond in time. A timing claim that is missed
// during a stall says nothing about the build, so it is inconclusive, and the scenario may be rerun once. This file
// decides whether stalls are a proof's only problem. The rule is strict, so that a rerun cannot hide a bug.
//
// A Proof is the stored outcome of a run, with a result for each claim (a checked statement about the run). A
// self-test plants an error in the history, which a checker must then detect.

// StalledSuffix is appended to the folder name of an attempt that was rerun. The rerun gets the scenario's plain name.
const StalledSuffix = ".stalled"

func (r ClaimResult) stalled() bool { return r.Result.Code == check.CodeStalled }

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
		case r.stalled():
			stalled = true
		case unexplainedEnd || r.lacksFinalRead() || !p.cutOff(r):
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
		p.Evidence.Scenario == first.Evidence.Scenario && first.mayRerun()
}

// stallsText summarizes the stalls in h. It returns "" if stalls were not measured.
func stallsText(h *history.History) string {
	s, measured := h.Stalls()
	if !measured {
		return ""
	}
	sum := func(stalls [][2]int64) string {
		if len(stalls) == 0 {
			return "none"
		}
		var longest int64
		for _, x := range stalls {
			longest = max(longest, x[1]-x[0])
		}
		// Within adds up the stalled time. The CPU field only carries the list, which may be of disk stalls.
		total := history.Stalls{CPU: stalls}.Within(0, h.End())
		return fmt.Sprintf("%s in all, the longest %s", text.Duration(total), text.Duration(longest))
	}
	return "CPU: " + sum(s.CPU) + "; disk: " + sum(s.Disk)
}
