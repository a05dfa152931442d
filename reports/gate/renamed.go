package gate

import (
	"slices"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/internal/former"
)

// This file matches the names in stored bundles and policies with the current ones. Scenarios, families and claims may
// have had other names in earlier releases.

// currentName returns the current name of a scenario or family that may have been renamed.
func (g Gate) currentName(name string) string {
	if g.CurrentName == nil {
		return name
	}
	return g.CurrentName(name)
}

func (g Gate) currentNames(names []string) (current []string) {
	for _, name := range names {
		current = append(current, g.currentName(name))
	}
	return current
}

// renamedPolicy returns the policy with the current names of scenarios and families.
func (g Gate) renamedPolicy() Policy {
	p := g.Policy
	p.Require = g.currentNames(p.Require)
	p.AllowNotRun = g.currentNames(p.AllowNotRun)
	p.Bounds = slices.Clone(p.Bounds)
	p.requirements = slices.Clone(p.requirements)
	for i, b := range p.Bounds {
		p.Bounds[i].Scenario = g.currentName(b.Scenario)
	}
	for i, r := range p.requirements {
		p.requirements[i].Scenario = g.currentName(r.Scenario)
	}
	return p
}

// claimIndex returns the index in p.Claims of the claim with this ID, or -1. It also matches the ID that the claim has
// in another release.
func claimIndex(p *reports.Proof, id string) int {
	if i := slices.IndexFunc(p.Claims, func(r reports.ClaimResult) bool { return r.Claim.ID == id }); i >= 0 {
		return i
	}
	return slices.IndexFunc(p.Claims, func(r reports.ClaimResult) bool {
		return id != "" && r.Claim.FormerID == id || former.SameClaim(p.Evidence.Scenario, r.Claim.ID, id)
	})
}
