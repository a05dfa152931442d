package gate

import (
	"maps"
	"slices"

	"github.com/unibus/unibus/reports"
)

// This file keeps a build from being approved on an upgrade that tested nothing. Without git history, as in the shallow
// clone that CI systems make by default, the harness cannot build the last release, and the present source stands in
// for it. The scenario then still tests a rolling restart, but not whether the build can open the last release's data.

const howToTestAnUpgrade = "Run the scenarios in a full clone (fetch-depth: 0 on GitHub), or name the deployed " +
	"binary with --previous."

// checkUpgrade applies [Policy.RequireRealUpgrade].
func (d *Decision) checkUpgrade(policy Policy, proofs map[string]*reports.Proof) {
	const what = "require_real_upgrade"
	all := slices.Collect(maps.Values(proofs))
	switch required := policy.RequireRealUpgrade; {
	case required == nil && slices.ContainsFunc(all, upgradedToItself):
		d.add(what, Inconclusive, "The run upgraded the build to itself, not from an earlier build. %s", howToTestAnUpgrade)
	case required != nil && *required && !slices.ContainsFunc(all, passedRealUpgrade):
		d.add(what, Inconclusive, "No bundle shows a passed upgrade from an earlier build. %s", howToTestAnUpgrade)
	}
}

func upgradedToItself(p *reports.Proof) bool {
	ev := p.Evidence
	return ev.Variant == "" && (ev.StandsInFor != "" || ev.UpgradedFrom != "" && ev.UpgradedFrom == ev.Build.Digest)
}

func passedRealUpgrade(p *reports.Proof) bool {
	ev := p.Evidence
	return ev.Variant == "" && ev.UpgradedFrom != "" && !upgradedToItself(p) && p.Status == reports.StatusPass
}
