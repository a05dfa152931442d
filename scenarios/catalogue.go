// Package scenarios is the catalogue of scenarios: what is done to a cluster, and what must hold.
// Each file has one family.
//
// To add a scenario, write a function that returns an engine.Scenario, and list it in [All].
package scenarios

import (
	"slices"

	"github.com/unibus/unibus/scenarios/acl"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/features"
	"github.com/unibus/unibus/scenarios/internal/elections"
	"github.com/unibus/unibus/scenarios/internal/move"
	"github.com/unibus/unibus/scenarios/internal/restart"
	"github.com/unibus/unibus/scenarios/rehearsal"
	"github.com/unibus/unibus/scenarios/restore"
	"github.com/unibus/unibus/scenarios/secondsite"
	"github.com/unibus/unibus/scenarios/secrets"
)

// RequiredFamilies must run before a default run can show anything.
var RequiredFamilies = []string{
	"lone-node", "quorum-loss", "node-kill", "r1-spof", "dataplane-failover", "cold-start",
	"noop-faults",
}

// All lists every scenario.
func All() []engine.Scenario {
	return slices.Concat(
		loneNodes(), []engine.Scenario{
			quorumLoss(), recovery(), replacement(), secondsite.Scenario(), nodeKill(), starts(), failover(), r1SPOF(),
			r1ToR3(), move.Scenario(),
		},
		dataplaneFailovers(),
		[]engine.Scenario{coldStart(), wipedMajority(), rebuildInTurn(), noopFaults(), everyFault(), faultVariants()},
		clocks(), limits(), []engine.Scenario{
			randomFaults(), Copies(), features.Removals(), features.PriorityGroups(), Placement(), gracefulStop(),
			foreignData(), seedImport(), rollingUpgrade(false), rollingUpgrade(true), certRotation(), secrets.Scenario(),
			restore.Scenario(), connectionFlood(), greedyClients(), acl.Scenario(), acl.OverWebsockets(),
			acl.ControlAPI(), authColdStart(),
			rehearsal.Scenario(), features.EveryWorkload(), elections.Scenario(),
		},
		userAdds(), powerFailures(), partitions(), grayFailures(), diskFaults(), faultSequences(), damagedData(),
		operations(), topologies(), restart.Scenarios(),
	)
}
