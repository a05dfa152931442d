package plan

import (
	"fmt"
	"strings"
)

// What the stated rates of a simulated run may add up to. Each program has 4 GiB of memory there, and
// its garbage may take four fifths of that.
const (
	maxSimulatedOps   = 400_000 // three nodes read about so many back in time
	maxSimulatedBytes = 512 << 20
)

// CheckSimulatedRates returns [Mistakes] if the simulation cannot hold what the clients of a valid plan write.
func (p Plan) CheckSimulatedRates() error {
	seconds, share := float64(p.seconds()), 0.0
	for i, s := range p.Workloads {
		ops, bytes := s.PerSecond()
		share += seconds * max(ops/maxSimulatedOps, bytes/maxSimulatedBytes)
		if share > 1 {
			return Mistakes{{InWorkloads, i, fmt.Errorf("in about %.0f s the load comes to %.1f times what the simulation "+
				"holds (%d operations or %d MiB): lower 'rate', 'clients' or 'size', or use 'chaos run --backend process'",
				seconds, share, maxSimulatedOps, maxSimulatedBytes>>20)}}
		}
	}
	return nil
}

// Thinned names the workloads whose default rates the simulation lowers, or is "".
func (p Plan) Thinned() string {
	var names []string
	for _, s := range p.Workloads {
		if s.Thinned() {
			names = append(names, s.Do)
		}
	}
	return strings.Join(distinct(names), ", ")
}
