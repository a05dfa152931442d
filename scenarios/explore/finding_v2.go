package explore

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/sut/cluster"
)

// This file upgrades findings of the formats 1 and 2 to format 3. They keep their faults, but no longer replay exactly.

// impliedStarts has the values that formats 1 and 2 implied instead of storing a [Start]: the length of the
// fault phase, the workloads for any server, and the additional workloads for membershipd.
var impliedStarts = map[string]struct {
	faultsFor                  time.Duration
	workloads, daemonWorkloads []string
}{
	"unibus-finding/1": {
		faultsFor:       8 * time.Second,
		workloads:       []string{"stream", "kv", "work-queue"},
		daemonWorkloads: []string{"settings"},
	},
	"unibus-finding/2": {
		faultsFor:       5 * time.Second,
		workloads:       []string{"stream", "kv", "work-queue", "rescale", "recreate"},
		daemonWorkloads: []string{"settings", "permissions"},
	},
}

// v2Kinds maps the fault kinds of formats 1 and 2 to their names in format 3.
var v2Kinds = map[string]string{"power-off": "power-failure", "clock": "clock-forward"}

// upgradeV2 upgrades a finding of format 1 or 2 to format 3, and leaves any other unchanged.
func (s *stored) upgradeV2() {
	implied, ok := impliedStarts[s.Format]
	if !ok {
		return
	}
	s.Format = formatV3
	s.FaultsFor = Offset(implied.faultsFor)
	if len(s.Reseeds) > 0 {
		s.Seed = s.Reseeds[0].Seed
	}
	if s.Claim == "acl-enforced" { // the claim was renamed
		s.Claim = "changes-enforced"
	}
	if s.Experiment == "" { // an experiment file brings its own workloads
		s.Workloads = slices.Clone(implied.workloads)
		if !strings.HasPrefix(s.Build, string(cluster.NATSServer)) {
			s.Workloads = append(s.Workloads, implied.daemonWorkloads...)
		}
	}
	for i, fault := range s.Faults {
		s.Faults[i].Kind = cmp.Or(v2Kinds[fault.Kind], fault.Kind)
	}
}
