package cost

import (
	"context"
	"runtime"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// The figures of work. Policies name them.
const (
	syncs          = "syncs"
	fileCalls      = "file_calls"
	diskBytes      = "disk_bytes"
	syscalls       = "syscalls"
	writtenBytes   = "written_bytes"
	allocations    = "allocations"
	allocatedBytes = "allocated_bytes"
	processor      = "processor_us"
	latency        = "latency_us"

	elapsed = "elapsed_s" // of the whole pass; it has no limit
)

// figures lack what the machine cannot count.
type figures map[string]float64

func (f figures) add(other figures, factor float64) {
	for name, v := range other {
		f[name] += v * factor
	}
}

// used returns what all nodes have used since their start.
func (s *site) used(ctx context.Context) (figures, error) {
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
		if kernel.Processor > 0 {
			sum[processor] += float64(kernel.Processor.Microseconds())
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
	return &vars.Mem, observe.GetJSON(ctx, n.Endpoints().Monitor+"/debug/vars", &vars)
}

func counters(ctx context.Context, n cluster.Node) (agent.Counters, error) {
	if a, ok := n.(cluster.Agented); ok {
		return agent.ReadCounters.Call(ctx, a.Agent(), agent.None{})
	}
	return agent.Counters{}, nil
}
