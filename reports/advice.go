package reports

import (
	"strings"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/advice"
)

// addAdvice suggests a fix for each failure and warning about the cluster, based on the history and the build. It does
// not replace a fix that the checker has suggested.
func (p *Proof) addAdvice(h *history.History) {
	for i, r := range p.Claims {
		if f, ok := p.adviceInput(r, h); ok {
			p.Claims[i].Result.Fix, p.Claims[i].Result.Suspects = f.Fix(), f.Suspects()
		}
		for k, w := range r.Result.Warnings {
			if f, ok := p.adviceInput(r.Claim.failedWith(w), h); ok {
				r.Result.Warnings[k].Fix = f.Fix()
			}
		}
	}
}

// adviceInput describes r for package advice. It returns false if r needs no advice: it is not a failure of the
// cluster, or it already has a fix.
func (p Proof) adviceInput(r ClaimResult, h *history.History) (advice.Failure, bool) {
	harm := gravityOf(r)
	f := advice.Failure{Spec: r.Claim.Spec, Result: r.Result, At: newDiagnosis(r).at(),
		Loss: harm == check.HarmLost, Outage: harm == check.HarmOutage || harm == check.HarmSlow, History: h,
		Sync: strings.ToLower(p.Evidence.Build.Sync)}
	if b := p.Evidence.Build; b.Kind == "nats-server" {
		f.Release = b.Version
	}
	return f, harm < check.HarmFault && r.Result.Fix == "" && !r.Claim.aboutApp()
}

// appAdvice holds fixed advice for some application claims, by claim ID.
var appAdvice = map[string]string{
	"app-connects": "Connect to the servers in NATS_URL. If the application starts slowly, raise checks.app_start.",
	"app-exits":    "If a restart is intended, raise checks.app_failures.",
	"app-readable": `Print each claim as one line of JSON: {"claim": "...", "ok": true}.`,
}
