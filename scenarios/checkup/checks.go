package checkup

import (
	"context"
	"slices"
)

// check is one entry of the table of checks.
type check struct {
	id             string // never changes: scripts ignore findings by it
	needs          access
	mayBeTransient bool // what it finds may pass by itself: a second look decides
	judge          func(*snapshot) []Finding

	// probe, if set, asks for what only this check needs. It runs after each look at a live cluster.
	probe func(context.Context, *snapshot)

	// These hold for findings that do not say otherwise.
	severity     Severity
	problem, fix string
}

// checks is the table of all checks. Findings of the same severity are listed in this order.
var checks = slices.Concat(clusterChecks, topologyChecks, assignmentChecks,
	streamChecks, subscriptionChecks, releaseChecks, settingChecks)

// findingFrom makes a finding of its evidence, or none.
func findingFrom(evidence []string) []Finding {
	if len(evidence) == 0 {
		return nil
	}
	return []Finding{{Evidence: evidence}}
}
