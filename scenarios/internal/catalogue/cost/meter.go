package cost

import (
	"context"
	"runtime"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// This file reads the nodes' resource counters for the scenario "cost". A work is one kind of operation, and a pass is
// one measured series of it. Allocations come from the Go runtime. CPU time and system calls come from the kernel,
// through the agent, a helper process that runs next to each node. Syncs and other file operations are counted by
// PowerFS, the harness's file system for simulating power failures.

// Names of the figures that are measured for each work. Gate policies refer to these names, so they must not
// change.
const (
	syncs          = "syncs"
	fileCalls      = "file_calls"
	diskBytes      = "disk_bytes"
	syscalls       = "syscalls"
	writtenBytes   = "written_bytes"
	allocations    = "allocations"
	allocatedBytes = "allocated_bytes"
	cpuTime        = "processor_us"
	latency        = "latency_us"

	elapsed = "elapsed_s" // duration of the pass divided by its operations; has no limit
)

// figures maps figure names to values. A figure that this machine cannot measure is absent, not zero.
type figures map[string]float64

// add adds each value of other, multiplied by factor, to f.
func (f figures) add(other figures, factor float64) {
	for name, v := range other {
		f[name] += v * factor
	}
}

// readUsage returns the resources that the nodes have used since they started, summed over all nodes.
func (s *testCluster) readUsage(ctx context.Context) (figures, error) {
	sum := figures{}
	for _, n := range s.Nodes() {
		mem, err := memStats(ctx, n)
		if err != nil {
			return nil, err
		}
		sum.add(figures{allocations: float64(mem.Mallocs), allocatedBytes: float64(mem.TotalAlloc)}, 1)
		kernel, err := counters(ctx, n)
		if err != nil {
			return nil, err
		}
		// A zero counter could not be measured, so its figure must stay absent.
		if kernel.Processor > 0 {
			sum[cpuTime] += float64(kernel.Processor.Microseconds())
		}
		if kernel.Syscalls > 0 {
			sum.add(figures{syscalls: float64(kernel.Syscalls), writtenBytes: float64(kernel.Written)}, 1)
		}
		if disk, ok := n.(cluster.PowerLoser); ok && s.Spec().PowerFS {
			fs, err := disk.PowerState(ctx)
			if err != nil {
				return nil, err
			}
			sum.add(figures{syncs: float64(fs.Syncs), fileCalls: float64(fs.Requests), diskBytes: float64(fs.Written)}, 1)
		}
	}
	return sum, nil
}

func memStats(ctx context.Context, n cluster.Node) (*runtime.MemStats, error) {
	var vars struct {
		Mem runtime.MemStats `json:"memstats"`
	}
	return &vars.Mem, observe.FetchJSON(ctx, n.Endpoints().Monitor+"/debug/vars", &vars)
}

// counters returns the kernel's counters for a node's process. They are zero if the node has no agent to read them.
func counters(ctx context.Context, n cluster.Node) (agent.Counters, error) {
	if a, ok := n.(cluster.Agented); ok {
		return agent.ReadCounters.Call(ctx, a.Agent(), agent.None{})
	}
	return agent.Counters{}, nil
}
