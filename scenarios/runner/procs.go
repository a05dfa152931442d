package runner

import (
	"context"
	"fmt"
	"runtime"

	"github.com/unibus/unibus/scenarios/internal/run/backend"
)

// DefaultProcs is how many simulated clusters may run at once. For real ones see [MachineProcs].
const DefaultProcs = 6

// MachineProcs is how many clusters may run at once on this machine, if all are mostly idle. One under
// load takes about half a core. Package admission queues those that do not fit.
func MachineProcs() int {
	const most = 16 // each has a network, and Docker's default address pools have about 30
	return min(idleClustersPerCPU*runtime.GOMAXPROCS(0), most)
}

const idleClustersPerCPU = 3

// BackendProcs is [MachineProcs] for the backend with a name. It is lower if the backend's container engine has
// fewer CPUs than this host, or too little memory. engineSize describes the engine, and is "" without one.
func BackendProcs(ctx context.Context, name string) (procs int, engineSize string) {
	return procsWithin(backend.Named(name).Size(ctx))
}

func procsWithin(size backend.Size) (procs int, engineSize string) {
	if size != (backend.Size{}) {
		engineSize = fmt.Sprintf("%d CPUs and %.1f GiB of memory", size.CPUs, float64(size.Memory)/(1<<30))
	}
	return min(MachineProcs(), size.Clusters(idleClustersPerCPU)), engineSize
}

// fitProcs lowers the default of --procs to what the container engine can run. Any other value is the user's choice.
func (s *session) fitProcs(size backend.Size) {
	if procs, engineSize := procsWithin(size); s.opts.Procs == MachineProcs() && procs < s.opts.Procs {
		s.note("the container engine has only %s, so fewer clusters run in parallel", engineSize)
		s.opts.Procs = procs
	}
}
