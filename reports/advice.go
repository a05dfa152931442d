package reports

import (
	"cmp"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/advice"
)

// advise adds what the facts of the run suggest to the failed claims about the cluster. A checker's own
// advice stays.
func (p *Proof) advise(h *history.History) {
	for i, r := range p.Claims {
		g := gravityOf(r)
		if g >= gravityFault || r.Result.Fix != "" || r.Claim.aboutApp() {
			continue
		}
		f := advice.Failure{Spec: r.Claim.Spec, Result: r.Result, At: Diagnosis{Evidence: r.Result.Witnesses}.at(),
			Loss: g == gravityLoss, Outage: g == gravityOutage || g == gravitySlow, History: h,
			Sync: strings.ToLower(p.Evidence.Build.Sync)}
		if b := p.Evidence.Build; b.Kind == "nats-server" {
			f.Release = b.Version
		}
		p.Claims[i].Result.Fix = f.Fix()
	}
}

// fixOf says what to do about a failed claim, or nothing.
func fixOf(r ClaimResult, afterFault bool) string {
	if r.Claim.aboutApp() {
		return cmp.Or(r.Result.Fix, appAdvice(r.Claim.ID, afterFault))
	}
	return r.Result.Fix
}

func appAdvice(claim string, afterFault bool) string {
	switch kind, _, _ := strings.Cut(strings.TrimPrefix(claim, appPrefix), "-"); kind {
	case "connects":
		return "Connect to the servers in NATS_URL. If the application starts slowly, raise checks.app_start."
	case "exits":
		return "Repeat a request after a timeout or \"no responders\", and do not exit. If a restart is intended, " +
			"raise checks.app_failures."
	case "recovers", "serves", "healthy":
		return "Reconnect without a limit, to all servers in NATS_URL. Give each request a timeout, and repeat it."
	case "readable":
		return `Print each claim as one line of JSON: {"claim": "...", "ok": true}.`
	}
	if !afterFault {
		return ""
	}
	return "Open this time in the report, which has the application's log and traffic. After a fault, expect " +
		"redeliveries, and publishes that are stored although they timed out."
}
