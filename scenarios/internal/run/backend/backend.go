// Package backend is the list of the places where clusters run. Other code asks an entry what it
// can do, and never compares its name.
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

// Backend is one entry. Only Name, Nodes, Available and Missing are required.
type Backend struct {
	Name  string
	Nodes string // what its nodes are, for messages
	GOOS  string // that programs are built for; "" for this host
	// Simulated backends run the harness itself beside the nodes, in virtual time. They have no Open.
	Simulated bool
	HasAgent  bool // each node needs Helpers.Agent and Helpers.Pause

	// Available returns why this machine cannot use it.
	Available func(context.Context) error
	// CheckMachine returns what the machine lacks at the moment for any of the backend's clusters, or nil.
	CheckMachine func() error
	// Missing says what it cannot do, and why.
	Missing func() cluster.Capabilities
	// Prepare does once what each Open would do for these programs.
	Prepare func(ctx context.Context, h Helpers, programs []string) (Prepared, error)
	Open    func(context.Context, Helpers) (cluster.Backend, error)
	// OpenHosts makes nodes that are hosts with systemd.
	OpenHosts func(context.Context) (cluster.Backend, error)
	// NoHosts says what OpenHosts lacks on this machine, or "".
	NoHosts func() string
	// Sweep removes what a run has left, or for "" what dead runs have. It describes that, or returns "".
	Sweep func(ctx context.Context, runID string) (string, error)

	size func(context.Context) (cpus int, memory int64) // see [Backend.Size]
}

// Helpers are the paths of the programs that run beside nodes.
type Helpers struct{ Agent, Pause, PowerFS string }

// Prepared is what proofs say about a backend.
type Prepared struct {
	Engine string
	Images map[string]string
}

// All lists the backends, the most realistic one first.
func All() []Backend { return []Backend{Containers(), Simulation(), Processes()} }

// Simulation runs nodes on simulated machines in this process.
func Simulation() Backend {
	return Backend{Name: inside.Name, Nodes: "simulated machines", GOOS: program.Simulated, Simulated: true,
		Available: program.CheckSimulation, Missing: inside.Missing}
}

// Processes runs nodes as child processes.
func Processes() Backend {
	return Backend{
		Name: process.Name, Nodes: "child processes on 127.0.0.1", Missing: process.Missing,
		Available: func(context.Context) error {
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

// Names lists the names of [All].
func Names() (names []string) {
	for _, b := range All() {
		names = append(names, b.Name)
	}
	return names
}

// Named returns the backend with a name, or the zero value.
func Named(name string) Backend {
	if i := slices.Index(Names(), name); i >= 0 {
		return All()[i]
	}
	return Backend{}
}

// Choose returns the backend with a name, if it is available. [Auto] is the first of [All], or else the
// other one, or else [Processes]. why is "" for the first of All, and otherwise says why it is not used.
func Choose(ctx context.Context, name string, otherwise Backend) (b Backend, why string, err error) {
	best := All()[0]
	if b, why = Named(name), "as asked"; name == Auto {
		if err = best.Available(ctx); err == nil {
			return best, "", nil
		}
		b, why = otherwise, err.Error()
		if err := b.Available(ctx); err != nil && Processes().Available(ctx) == nil {
			b, why = Processes(), why+"; "+err.Error()
		}
	}
	if b.Name == "" {
		return b, "", fmt.Errorf("no backend is called %q", name)
	}
	if err := b.Available(ctx); err != nil {
		return b, "", fmt.Errorf("--backend %s: %w", b.Name, err)
	}
	if b.Name == best.Name {
		why = ""
	}
	return b, why, nil
}
