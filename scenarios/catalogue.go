// Package scenarios is the catalogue of scenarios: what is done to a cluster, and what must hold.
// The six founding families have a file each here. The others are below internal/catalogue.
//
// To add a scenario, write a function that returns an engine.Scenario, and list it in [All].
package scenarios

import (
	"slices"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/catalogue/acl"
	"github.com/unibus/unibus/scenarios/internal/catalogue/clock"
	"github.com/unibus/unibus/scenarios/internal/catalogue/cost"
	"github.com/unibus/unibus/scenarios/internal/catalogue/daemon"
	"github.com/unibus/unibus/scenarios/internal/catalogue/disk"
	"github.com/unibus/unibus/scenarios/internal/catalogue/elections"
	"github.com/unibus/unibus/scenarios/internal/catalogue/everyday"
	"github.com/unibus/unibus/scenarios/internal/catalogue/features"
	"github.com/unibus/unibus/scenarios/internal/catalogue/groups"
	"github.com/unibus/unibus/scenarios/internal/catalogue/label"
	"github.com/unibus/unibus/scenarios/internal/catalogue/move"
	"github.com/unibus/unibus/scenarios/internal/catalogue/network"
	"github.com/unibus/unibus/scenarios/internal/catalogue/nodes"
	"github.com/unibus/unibus/scenarios/internal/catalogue/operations"
	"github.com/unibus/unibus/scenarios/internal/catalogue/regressions"
	"github.com/unibus/unibus/scenarios/internal/catalogue/rehearsal"
	"github.com/unibus/unibus/scenarios/internal/catalogue/restart"
	"github.com/unibus/unibus/scenarios/internal/catalogue/restore"
	"github.com/unibus/unibus/scenarios/internal/catalogue/secondsite"
	"github.com/unibus/unibus/scenarios/internal/catalogue/secrets"
	"github.com/unibus/unibus/scenarios/internal/catalogue/selftest"
	"github.com/unibus/unibus/scenarios/internal/catalogue/uploads"
)

// RequiredFamilies must run before a default run can show anything.
var RequiredFamilies = slices.Concat(label.CoreFamilies, []string{"noop-faults"})

// All lists every scenario.
func All() []engine.Scenario {
	type list = []engine.Scenario
	return slices.Concat(
		loneNodes(),
		list{quorumLoss(), operations.Recovery(), operations.Replacement(), secondsite.Scenario()},
		list{nodeKill(), nodes.Starts(), nodes.Failover()},
		list{r1SPOF(), r1ToR3(), move.Scenario()},
		dataplaneFailovers(), list{shortFailover()},
		list{coldStart(), wipedMajority(), disk.RebuildInTurn(), groups.Scenario(), uploads.Scenario()},

		list{selftest.NoopFaults(), selftest.AllFaults(), selftest.FaultVariants()},
		clock.Scenarios(), nodes.Limits(),
		list{randomFaults(), nodes.Copies(), features.Removals(), features.PriorityGroups(), nodes.Placement()},
		list{nodes.GracefulStop()},
		list{daemon.ForeignData(), daemon.SeedImport(), operations.RollingUpgrade(false), operations.RollingUpgrade(true)},
		list{operations.CertRotation(), secrets.Scenario(), restore.Scenario()},
		list{daemon.ConnectionFlood(), daemon.GreedyClients(), acl.Scenario(), acl.OverWebsockets(), acl.ControlAPI()},
		list{daemon.AuthColdStart(), rehearsal.Scenario(), rehearsal.Upgrade()},
		list{features.EveryWorkload(), elections.Scenario()},
		daemon.UserAdds(), disk.PowerFailures(), network.Partitions(), network.GrayFailures(), disk.Faults(),
		nodes.FaultSequences(), disk.DamagedData(), operations.Plans(), operations.Topologies(), restart.Scenarios(),
		everyday.Scenarios(), regressions.Scenarios(), list{cost.Scenario(), cost.AgedStore()},
	)
}

// Compared are the scenarios that 'chaos compare' runs.
const Compared = nodes.Compared

// EveryFault is the name of the scenario that goes through the catalogue of faults.
const EveryFault = selftest.EveryFault
