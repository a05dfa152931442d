package runner

import (
	"context"
	"fmt"
	"runtime"

	"github.com/dustin/go-humanize/english"

	"github.com/unibus/unibus/scenarios/internal/run/backend"
)

// DefaultProcs is how many simulated clusters may run in parallel. For real clusters, see [MachineProcs].
const DefaultProcs = 6

// MachineProcs returns how many clusters may run in parallel on this machine, assuming that they are mostly idle. A
// cluster under load needs about half a core; package admission queues the clusters that do not fit.
func MachineProcs() int {
	const maxClusters = 16 // each cluster needs a network, and Docker's default address pools allow about 30
	return min(idleClustersPerCPU*runtime.GOMAXPROCS(0), maxClusters)
}

const idleClustersPerCPU = 3

// BackendProcs is like [MachineProcs] for the named backend. The result is lower if the backend's container engine has
// fewer CPUs than this host, or too little memory. engineSize describes the engine's CPUs and memory, and is "" if
// there is no engine.
func BackendProcs(ctx context.Context, name string) (procs int, engineSize string) {
	return procsWithin(backend.Named(name).Size(ctx))
}

func procsWithin(size backend.Size) (procs int, engineSize string) {
	if size != (backend.Size{}) {
		engineSize = fmt.Sprintf("%s and %.1f GiB of memory", english.Plural(size.CPUs, "CPU", "CPUs"),
			float64(size.Memory)/(1<<30))
	}
	return min(MachineProcs(), size.Clusters(idleClustersPerCPU)), engineSize
}

// limitProcs lowers --procs to what the container engine can run, but only if --procs has its default value.
func (s *session) limitProcs(size backend.Size) {
	if procs, engineSize := procsWithin(size); s.opts.Procs == MachineProcs() && procs < s.opts.Procs {
		s.note("the container engine has only %s, so fewer clusters run in parallel", engineSize)
		s.opts.Procs = procs
	}
}
