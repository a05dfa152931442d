package reports

import (
	"strings"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/advice"
)

// advise adds what the facts of the run suggest to the failures and warnings about the cluster. A checker's own
// advice stays.
func (p *Proof) advise(h *history.History) {
	for i, r := range p.Claims {
		if f, ok := p.toAdvise(r, h); ok {
			p.Claims[i].Result.Fix, p.Claims[i].Result.Suspects = f.Fix(), f.Suspects()
		}
		for k, w := range r.Result.Warnings {
			if f, ok := p.toAdvise(r.Claim.failedWith(w), h); ok {
				r.Result.Warnings[k].Fix = f.Fix()
			}
		}
	}
}

// toAdvise returns false for a result that needs no advice.
func (p Proof) toAdvise(r ClaimResult, h *history.History) (advice.Failure, bool) {
	g := gravityOf(r)
	f := advice.Failure{Spec: r.Claim.Spec, Result: r.Result, At: newDiagnosis(r).at(),
		Loss: g == check.HarmLost, Outage: g == check.HarmOutage || g == check.HarmSlow, History: h,
		Sync: strings.ToLower(p.Evidence.Build.Sync)}
	if b := p.Evidence.Build; b.Kind == "nats-server" {
		f.Release = b.Version
	}
	return f, g < check.HarmFault && r.Result.Fix == "" && !r.Claim.aboutApp()
}

// appAdvice is for the claims about an application whose failure says by itself what to do.
var appAdvice = map[string]string{
	"app-connects": "Connect to the servers in NATS_URL. If the application starts slowly, raise checks.app_start.",
	"app-exits":    "If a restart is intended, raise checks.app_failures.",
	"app-readable": `Print each claim as one line of JSON: {"claim": "...", "ok": true}.`,
}
