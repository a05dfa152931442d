package judge

import (
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/advice"
)

// This file adds advice to a proof, the report with the verdicts of a run's claims. Package advice works out what the
// user can do about a failure of the cluster, and which known bugs could explain it (the suspects).

// addAdvice suggests a fix for each failure and warning about the cluster, based on the history and the build. It does
// not replace a fix that the checker has suggested.
func addAdvice(p *reports.Proof, h *history.History) {
	for i, r := range p.Claims {
		if failure, ok := adviceInput(p.Evidence.Build, r, h); ok {
			p.Claims[i].Result.Fix = failure.Fix()
			p.Claims[i].Result.Suspects = failure.Suspects()
			p.Claims[i].Result.Unavoidable = failure.Unavoidable()
		}
		for k, w := range r.Result.Warnings {
			// Package advice handles only failures, so present the warning as one.
			if failure, ok := adviceInput(p.Evidence.Build, r.Claim.FailedWith(w), h); ok {
				r.Result.Warnings[k].Fix = failure.Fix() // r is a copy, but shares this slice with p
			}
		}
	}
}

// adviceInput describes r for package advice. It returns false if r needs no advice: it is not a failure of the
// cluster, or it already has a fix.
func adviceInput(build reports.Build, r reports.ClaimResult, h *history.History) (advice.Failure, bool) {
	harm := r.Harm()
	failure := advice.Failure{Spec: r.Claim.Spec, Result: r.Result, At: r.FirstWitnessAt(),
		Loss: harm == check.HarmLost, Outage: harm == check.HarmOutage || harm == check.HarmSlow, History: h,
		Sync: strings.ToLower(build.Sync)}
	if build.Kind == "nats-server" {
		failure.Release = build.Version
	}
	// Harms are ordered by severity. Those before HarmFault are failures of the cluster, whereas HarmFault means that
	// an injected fault did not act as planned.
	return failure, harm < check.HarmFault && r.Result.Fix == "" && !r.Claim.AboutApp()
}
