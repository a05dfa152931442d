// Package backend lists the environments in which a cluster can run: containers, the simulation and child processes.
// Each is described by a [Backend]. Callers should decide by its fields and capabilities, never by its name.
package backend

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"slices"

	"github.com/unibus/unibus/scenarios/internal/base/machine"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/process"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/cluster/simulation/inside"
)

// Auto is the value of --backend that leaves the choice to [Choose].
const Auto = "auto"

// Backend describes one environment for clusters. Only Name, Nodes, CheckAvailable and Missing are required.
type Backend struct {
	Name  string
	Nodes string // what the nodes are, for messages
	GOOS  string // target OS of the nodes' programs; "" for this host's
	// Simulated is set if the harness runs inside the simulation with the nodes, in virtual time. Open is then nil.
	Simulated bool
	HasAgent  bool // each node needs Helpers.Agent and Helpers.Pause

	// CheckAvailable returns an error if this machine cannot use the backend.
	CheckAvailable func(context.Context) error
	// CheckMachine returns an error if the machine currently lacks the resources for a cluster.
	CheckMachine func() error
	// Missing returns the capabilities that the backend lacks, each with a reason.
	Missing func() cluster.Capabilities
	// Prepare does the setup for these programs, such as building images, that each Open would otherwise repeat.
	Prepare func(ctx context.Context, h Helpers, programs []string) (Prepared, error)
	Open    func(context.Context, Helpers) (cluster.Backend, error)
	// OpenHosts is like Open, but each node is a host that runs systemd.
	OpenHosts func(context.Context) (cluster.Backend, error)
	// WhyNoHosts returns why OpenHosts cannot work on this machine, or "" if it can.
	WhyNoHosts func() string
	// Sweep removes the resources that a run left behind, or those of all dead runs if runID is "". It returns a
	// description of what it removed, or "" if there was nothing.
	Sweep func(ctx context.Context, runID string) (string, error)

	size func(context.Context) (cpus int, memory int64) // see [Backend.Size]
}

// Helpers holds the paths of the helper programs that run alongside the nodes.
type Helpers struct {
	Agent   string // controls a node from inside its pod
	Pause   string // the program of a pod's pause container
	PowerFS string // the file system for power failures and disk faults
}

// Prepared holds the container engine and images that a backend uses, which are recorded in proofs.
type Prepared struct {
	Engine string
	Images map[string]string
}

// All lists the backends, the most realistic one first.
func All() []Backend { return []Backend{Containers(), Simulation(), Processes()} }

// Simulation returns the backend that runs nodes on simulated machines in this process.
func Simulation() Backend {
	return Backend{Name: inside.Name, Nodes: "simulated machines", GOOS: program.Simulated, Simulated: true,
		CheckAvailable: program.CheckSimulation, Missing: inside.Missing}
}

// Processes returns the backend that runs nodes as child processes.
func Processes() Backend {
	return Backend{
		Name: process.Name, Nodes: "child processes on 127.0.0.1", Missing: process.Missing,
		CheckAvailable: func(context.Context) error {
			if runtime.GOOS == "windows" {
				return process.ErrWindows
			}
			return nil
		},
		CheckMachine: func() error { return machine.Check(os.TempDir()) },
		Open: func(_ context.Context, h Helpers) (cluster.Backend, error) {
			return process.New(process.Options{PowerFS: h.PowerFS}), nil
		},
	}
}

// Names returns the names of all backends, in the order of [All].
func Names() (names []string) {
	for _, b := range All() {
		names = append(names, b.Name)
	}
	return names
}

// Named returns the backend with the given name, or the zero Backend if there is none.
func Named(name string) Backend {
	if i := slices.Index(Names(), name); i >= 0 {
		return All()[i]
	}
	return Backend{}
}

// Choose returns the named backend, or an error if it is not available. For [Auto] it tries the most realistic backend,
// then fallback, then [Processes]. why explains why the most realistic backend is not used, and is "" if it is.
func Choose(ctx context.Context, name string, fallback Backend) (b Backend, why string, err error) {
	best := All()[0]
	b, why = Named(name), "as asked"
	if name == Auto {
		if err = best.CheckAvailable(ctx); err == nil {
			return best, "", nil
		}
		b, why = fallback, err.Error()
		if err := b.CheckAvailable(ctx); err != nil && Processes().CheckAvailable(ctx) == nil {
			b, why = Processes(), why+"; "+err.Error()
		}
	}
	if b.Name == "" {
		return b, "", fmt.Errorf("no backend is called %q", name)
	}
	if err := b.CheckAvailable(ctx); err != nil {
		return b, "", fmt.Errorf("--backend %s: %w", b.Name, err)
	}
	if b.Name == best.Name {
		why = ""
	}
	return b, why, nil
}
