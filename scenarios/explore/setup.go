package explore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/scenarios/internal/explore/guest"
	"github.com/unibus/unibus/scenarios/internal/explore/variant"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/cluster/simulation"
	"github.com/unibus/unibus/sut/cluster/simulation/inside"
)

// A Target is what is explored, as the command line names it.
type Target struct {
	Build      string `json:"build"`            // "membershipd", "nats-server@v2.15.3", a folder
	Mutant     string `json:"mutant,omitempty"` // a seeded bug of membershipd
	Sync       string `json:"sync,omitempty"`
	Nodes      int    `json:"nodes,omitempty"`      // 0 means 3
	Experiment string `json:"experiment,omitempty"` // a file that says all this instead; "" for none
	// Checkup runs the checks of 'chaos check' at the end of each run. They must agree with the claims.
	Checkup bool `json:"checkup,omitempty"`
	// FileSystem decides what a power failure takes.
	FileSystem cluster.FileSystem `json:"file_system,omitempty"`
	// FailoverAfter is membershipd's --failover-after; 0 leaves the default. See also [Setup.Against].
	FailoverAfter Offset `json:"failover_after,omitempty"`

	withoutApp bool // it is that of a finding which was made without the file's applications
}

// A Setup is a target that is built and compiled. Its Sync and Nodes can still be changed.
type Setup struct {
	Target
	Harness reports.Build // what reports say about this program

	runner  *simulated.Runner
	checker *simulation.Program // nil without Checkup
	job     simulated.Job
	notes   []string
	file    plan.Plan // of the experiment, without its steps

	baseline      *Setup    // see [Setup.Against]; nil for none
	comparisonLog io.Writer // for the progress of comparisons; may be nil
	appDigest     string    // see [Finding.App]
}

// Prepare builds the harness and the target for the simulation. It writes to log what it builds, and
// what it leaves out of an experiment.
func Prepare(ctx context.Context, t Target, log io.Writer) (s Setup, err error) {
	if err := t.checkNodes(); err != nil {
		return s, err
	}
	opts := program.Options{GOOS: program.Simulated, Log: log}
	s.Target = t
	s.job = simulated.Job{Scenario: ScenarioName, RunID: ScenarioName, Density: simulated.Density,
		PlainText: true, // TLS is slow in the simulation, and irrelevant here
		Env:       reports.Environment{Backend: inside.Name}}
	var b cluster.Build
	switch {
	case t.Experiment != "":
		b, err = s.readExperiment(ctx, opts)
	case t.Mutant != "":
		b, err = program.Mutant(ctx, t.Mutant, opts)
	default:
		b, err = program.Resolve(ctx, t.Build, opts)
	}
	if err != nil {
		return s, err
	}
	if least := b.Kind.Server().MinNodes(); t.Nodes != 0 && t.Nodes < least {
		return s, fmt.Errorf("%s needs %d nodes or more; a smaller cluster must be of nats-server", b.Kind, least)
	}
	s.Build = b.Name() // a finding is replayed from any folder
	b.Source = ""      // no path of this machine may get into the simulation: it would change the run
	s.job.Build, s.job.NATSServer = b, b
	if s.runner, err = simulated.NewRunner(ctx, opts); err != nil {
		return s, err
	}
	if t.Checkup {
		s.checker, err = loadChecker(ctx, opts)
	}
	return s, errors.Join(err, s.runner.AddOthers(ctx, s.job), s.runner.Add(ctx, b))
}

// planOf is what the target takes of its experiment.
func (t Target) planOf(x *experiment.File) plan.Plan {
	p := guest.WithoutSteps(x.Plan().WithoutComposeApp())
	p.Command = "" // it has a path of this machine
	if t.withoutApp {
		p.App = nil
	}
	return p
}

func (t Target) checkNodes() error {
	if t.Nodes < 0 || t.Nodes > cluster.MaxClusterSize {
		return fmt.Errorf("a cluster has 1 to %d nodes, not %d", cluster.MaxClusterSize, t.Nodes)
	}
	return nil
}

// readExperiment takes the build and the cluster from the file of an experiment.
func (s *Setup) readExperiment(ctx context.Context, opts program.Options) (b cluster.Build, err error) {
	if s.Experiment, err = filepath.Abs(s.Experiment); err != nil {
		return b, err
	}
	x, err := experiment.Read(s.Experiment)
	if err != nil {
		return b, err
	}
	if x.Script != nil {
		return b, fmt.Errorf("%s has a script, which leaves nothing to explore: use 'chaos run'", s.Experiment)
	}
	if err := x.AskServers(ctx, "", opts.Log); err != nil {
		return b, err
	}
	s.notes, s.file = notesOn(*x), s.planOf(x)
	if s.hasApp() {
		s.notes = append(s.notes, app.SimulatedEnvNote)
	} else if x.Plan().App != nil && s.withoutApp {
		s.notes = append(s.notes, "'app' is not used: the finding was made without it")
	}
	if opts.Log != nil {
		for _, note := range s.notes {
			_, _ = fmt.Fprintln(opts.Log, "note:", note) // the summary has them too
		}
	}
	if err := s.buildApps(ctx, opts); err != nil {
		return b, err
	}
	if s.job.Experiment, s.job.Files, err = s.file.JSONAndFiles(); err != nil {
		return b, err
	}
	s.job.PlainText = false // as the configuration says
	s.job.Builds = map[string]cluster.Build{}
	for _, name := range s.file.Scenario().Cluster.Builds {
		other, err := program.Named(ctx, name, opts)
		if err != nil {
			return b, err
		}
		other.Source = ""
		s.job.Builds[name] = other
	}
	return program.Named(ctx, x.Server(), opts)
}

// plan returns the cluster and the clients of a start.
func (s Setup) plan(start Start) plan.Plan {
	if s.Experiment != "" {
		return s.file
	}
	return plan.Plan{Topology: s.layout(start),
		Workloads: guest.LightSpecs(start.Workloads, start.Variant, s.job.Build.Kind)}
}

// layout returns the topology of a start.
func (s Setup) layout(start Start) cluster.Topology {
	if s.Experiment != "" {
		return s.file.Topology
	}
	return variant.LayoutOf(start.Variant, s.Nodes)
}

// Close frees the compiled programs.
func (s Setup) Close(ctx context.Context) (err error) {
	if s.checker != nil {
		err = s.checker.Close(ctx)
	}
	return errors.Join(err, s.runner.Close(ctx))
}

// workloads names those that the target can have. An experiment has its own clients.
func (s Setup) workloads() (usual, optional []string) {
	if s.Experiment != "" {
		return nil, nil
	}
	return Workloads(s.job.Build.Kind)
}
