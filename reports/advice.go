package reports

import (
	"strings"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/advice"
)

// This file adds advice to a proof, the report with the verdicts of a run's claims. Package advice works out what the
// user can do about a failure of the cluster, and which known bugs could explain it (the suspects).

// addAdvice suggests a fix for each failure and warning about the cluster, based on the history and the build. It does
// not replace a fix that the checker has suggested.
func (p *Proof) addAdvice(h *history.History) {
	for i, r := range p.Claims {
		if failure, ok := p.adviceInput(r, h); ok {
			p.Claims[i].Result.Fix = failure.Fix()
			p.Claims[i].Result.Suspects = failure.Suspects()
		}
		for k, w := range r.Result.Warnings {
			// Package advice handles only failures, so present the warning as one.
			if failure, ok := p.adviceInput(r.Claim.failedWith(w), h); ok {
				r.Result.Warnings[k].Fix = failure.Fix() // r is a copy, but shares this slice with p
			}
		}
	}
}

// adviceInput describes r for package advice. It returns false if r needs no advice: it is not a failure of the
// cluster, or it already has a fix.
func (p Proof) adviceInput(r ClaimResult, h *history.History) (advice.Failure, bool) {
	harm := harmOf(r)
	failure := advice.Failure{Spec: r.Claim.Spec, Result: r.Result, At: newDiagnosis(r).firstWitnessAt(),
		Loss: harm == check.HarmLost, Outage: harm == check.HarmOutage || harm == check.HarmSlow, History: h,
		Sync: strings.ToLower(p.Evidence.Build.Sync)}
	if b := p.Evidence.Build; b.Kind == "nats-server" {
		failure.Release = b.Version
	}
	// Harms are ordered by severity. Those before HarmFault are failures of the cluster, whereas HarmFault means that
	// an injected fault did not act as planned.
	return failure, harm < check.HarmFault && r.Result.Fix == "" && !r.Claim.aboutApp()
}

// appAdvice holds fixed advice for some application claims, by claim ID.
var appAdvice = map[string]string{
	"app-connects": "Connect to the servers in NATS_URL. If the application starts slowly, raise checks.app_start.",
	"app-exits":    "If a restart is intended, raise checks.app_failures.",
	"app-readable": `Print each claim as one line of JSON: {"claim": "...", "ok": true}.`,
}
