package reports

import (
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// StalledSuffix ends the folder of a run that was repeated. The repeat has the scenario's own folder.
const StalledSuffix = ".stalled"

func (r ClaimResult) stalled() bool { return r.Result.Code == check.CodeStalled }

// unread reports whether the claim lacks the data in which a loss would have shown.
func (r ClaimResult) unread() bool {
	return slices.Contains([]string{check.CodeNoDrain, check.CodeDrainPartial, check.CodeOpsAfterDrain,
		check.CodeNoReplicas}, r.Result.Code)
}

// Stalled reports whether the proof is inconclusive for no other reason than stalls of the machine.
func (p Proof) Stalled() bool {
	blind := func(t SelfTest) bool { return !t.Detected && !t.Skipped }
	if p.Status != StatusInconclusive || len(p.Evidence.Errors) > 0 || slices.ContainsFunc(p.SelfTests, blind) {
		return false
	}
	stalled := false
	for _, r := range p.Claims {
		// This checker has another code where a stall explains the early end.
		unexplainedEnd := r.Claim.Spec.Checker == check.Preconditions{}.Name() && r.Result.Code == check.CodeNoMark
		switch {
		case r.Satisfied || r.Claim.Information:
		case r.stalled():
			stalled = true
		case unexplainedEnd || r.unread() || !p.cutOff(r):
			return false
		}
	}
	return stalled
}

// Replaces reports whether p counts in the place of first. Only an inconclusive run is repeated, once.
func (p Proof) Replaces(first Proof) bool {
	return p.Evidence.Repeats != "" && p.Evidence.Repeats == first.EvidenceDigest &&
		p.Evidence.Scenario == first.Evidence.Scenario && first.repeatable()
}

// stallsText sums up the stalls of a run; "" if they were not measured.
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
		total := history.Stalls{CPU: stalls}.Within(0, h.End())
		return fmt.Sprintf("%s in all, the longest %s", text.Duration(total), text.Duration(longest))
	}
	return "CPU: " + sum(s.CPU) + "; disk: " + sum(s.Disk)
}
