// Package label has the Ginkgo labels of scenarios. Each of them also selects scenarios in 'chaos run'.
package label

import (
	"slices"

	"github.com/unibus/unibus/scenarios/engine"
)

// The labels besides names and families.
const (
	Founding       = "founding"
	Nightly        = "nightly"
	ClientFailover = "client-failover"
	Scenario       = "scenario:" // the name follows
	Verdict        = "verdict"   // of the one spec in each scenario that passes if the whole proof does
)

const (
	killFamily     = "node-kill"
	failoverFamily = "dataplane-failover"
)

// FoundingFamilies are the six that sum up a run.
var FoundingFamilies = []string{"lone-node", "quorum-loss", killFamily, "r1-spof", failoverFamily, "cold-start"}

// IsFounding reports whether a scenario is of one of the [FoundingFamilies].
func IsFounding(s engine.Scenario) bool { return slices.Contains(FoundingFamilies, s.Family) }

// IsTimed reports whether a scenario is of a founding family that measures a failover.
func IsTimed(s engine.Scenario) bool { return s.Family == killFamily || s.Family == failoverFamily }

// IsEarly reports whether a scenario follows the founding ones at once. The Go tests stop most bad builds.
func IsEarly(s engine.Scenario) bool { return s.NoCluster }

// Of returns the labels that all specs of a scenario have.
func Of(s engine.Scenario) []string {
	labels := []string{s.Name, s.Family, Scenario + s.Name}
	if s.Nightly {
		labels = append(labels, Nightly)
	}
	if IsFounding(s) {
		labels = append(labels, Founding)
	}
	if s.Family == failoverFamily {
		labels = append(labels, ClientFailover)
	}
	return labels
}
