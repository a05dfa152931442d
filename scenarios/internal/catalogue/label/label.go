// Package label defines the Ginkgo labels of scenarios. The same labels select scenarios in 'chaos run'.
package label

import (
	"slices"

	"github.com/unibus/unibus/scenarios/engine"
)

// Labels other than scenario names and family names.
const (
	Founding       = "founding"        // the core scenarios; see CoreFamilies
	Default        = "default"         // all that are not nightly; only 'chaos run' knows this word
	Nightly        = "nightly"         // runs only when it is named, and in full runs
	ClientFailover = "client-failover" // another label for the family dataplane-failover
	Scenario       = "scenario:"       // prefix, followed by the scenario's name
	Verdict        = "verdict"         // the Ginkgo spec that passes only if the whole scenario passes
)

const (
	killFamily     = "node-kill"
	failoverFamily = "dataplane-failover"
)

// CoreFamilies are the six core scenario families, which summarize a run.
var CoreFamilies = []string{"lone-node", "quorum-loss", killFamily, "r1-spof", failoverFamily, "cold-start"}

// IsCore reports whether a scenario belongs to one of the [CoreFamilies].
func IsCore(s engine.Scenario) bool { return slices.Contains(CoreFamilies, s.Family) }

// MeasuresFailover reports whether a scenario belongs to a core family that measures failover times.
func MeasuresFailover(s engine.Scenario) bool {
	return s.Family == killFamily || s.Family == failoverFamily
}

// StartsEarly reports whether a scenario starts right after the core scenarios. That applies to scenarios without a
// cluster, which run Go tests, because those tests catch most bad builds.
func StartsEarly(s engine.Scenario) bool { return s.Mode.NoCluster }

// Of returns the labels that all specs of a scenario have.
func Of(s engine.Scenario) []string {
	labels := []string{s.Name, s.Family, Scenario + s.Name}
	if s.Nightly {
		labels = append(labels, Nightly)
	}
	if IsCore(s) {
		labels = append(labels, Founding)
	}
	if s.Family == failoverFamily {
		labels = append(labels, ClientFailover)
	}
	return labels
}
