package plan

import (
	"fmt"
	"strings"
)

// This file keeps a plan's traffic within what the simulation can hold. The simulation lowers a workload's default rate
// by itself, but uses a rate that the plan states as given.

// Limits on the total load that the configured rates may produce in a simulated run. Each simulated program has 4 GiB
// of memory, of which garbage may take four fifths.
const (
	maxSimulatedOps   = 400_000 // about as many as can be read back from three nodes before the deadline
	maxSimulatedBytes = 512 << 20
)

// CheckSimulatedRates returns [Mistakes] if the plan's clients would write more than the simulation can hold. The plan
// must be valid.
func (p Plan) CheckSimulatedRates() error {
	seconds := float64(p.estimatedSeconds())
	share := 0.0 // of the simulation's capacity, used by the workloads so far
	for i, s := range p.Workloads {
		ops, bytes := s.PerSecond()
		share += seconds * max(ops/maxSimulatedOps, bytes/maxSimulatedBytes)
		if share > 1 {
			return Mistakes{{Part: InWorkloads, Index: i, Err: fmt.Errorf(
				"in about %.0f s the load reaches %.1f times the simulation's "+
					"capacity (%d operations or %d MiB): lower 'rate', 'clients' or 'size', or use 'chaos run --backend process'",
				seconds, share, maxSimulatedOps, maxSimulatedBytes>>20)}}
		}
	}
	return nil
}

// ThrottledWorkloads returns a comma-separated list of the workloads whose default rates are lowered in the simulation.
func (p Plan) ThrottledWorkloads() string {
	var names []string
	for _, s := range p.Workloads {
		if s.UsesDefaultRate() {
			names = append(names, s.Do)
		}
	}
	return strings.Join(distinct(names), ", ")
}
