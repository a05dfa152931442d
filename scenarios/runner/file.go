package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/run/backend"
	"github.com/unibus/unibus/scenarios/internal/run/planfile"
	"github.com/unibus/unibus/sut/cluster"
)

// This file runs a test that comes from a file instead of the built-in catalogue.
//
// Every kind of file is first loaded as a plan ([plan.Plan]), which describes a test as data. newExperiment wraps the
// plan in an [Experiment], together with the scenario that the engine executes. The result of a run is a proof: the
// verdicts of all its checks.

// RunFile runs the file at path, which holds an experiment, a JSON plan, or a finding saved by exploration. A non-empty
// Options.SUT overrides the server under test that the file names. Mistakes in an experiment are returned as an
// [*experiment.Problems].
func RunFile(ctx context.Context, o *Options, out io.Writer, path string) error {
	o.file = fileArguments{path: path, server: o.SUT}
	defer func() { o.file = fileArguments{} }()
	f, err := readPlanFile(ctx, path, o.SUT)
	if err == nil {
		err = f.run(ctx, o, out)
	}
	// plan.Mistakes lists validation errors, one per line. Put the file's path before each.
	if errors.As(err, new(plan.Mistakes)) {
		return fmt.Errorf("%s: %s", path, strings.ReplaceAll(err.Error(), "\n", "\n"+path+": "))
	}
	return err
}

// run runs the file's plan. For a finding, it also prints whether the run reproduced the finding.
func (f planFile) run(ctx context.Context, o *Options, out io.Writer) error {
	proofs, err := runPlan(ctx, o, out, f.plan, f.notes)
	if f.finding != nil && len(proofs) > 0 && !o.JSON {
		bundle := os.DirFS(filepath.Join(o.Out, proofs[0].Evidence.Scenario))
		printWrapped(out, "", reproductionVerdict(*f.finding, proofs[0], bundle, f.path))
	}
	return f.addLineNumber(err)
}

// RunPlan is like [RunFile] for a plan in memory, and also returns the proof.
func RunPlan(ctx context.Context, o *Options, out io.Writer, p plan.Plan) ([]reports.Proof, error) {
	return runPlan(ctx, o, out, p, p.LeftOut)
}

// runPlan runs p with the seed in o, or with p's seed if o has none. It stores the seed that was used in o.
func runPlan(ctx context.Context, o *Options, out io.Writer, p plan.Plan, notes []string) ([]reports.Proof, error) {
	x, err := newExperiment(ctx, o, p, notes)
	if err != nil {
		return nil, err
	}
	runOpts := *o
	if !runOpts.Seeded && p.Seed != nil {
		runOpts.Seed = *p.Seed
		runOpts.Seeded = true
	}
	proofs, err := runExperiment(ctx, &runOpts, out, x)
	o.Seed = runOpts.Seed
	o.Seeded = runOpts.Seeded
	return proofs, err
}

// newExperiment validates p and adapts it to the server and backend in o.
func newExperiment(ctx context.Context, o *Options, p plan.Plan, notes []string) (Experiment, error) {
	p, err := planfile.WithServer(p, cmp.Or(o.SUT, p.Server, string(engine.DefaultKind)))
	if err != nil {
		return Experiment{}, err
	}
	if err := p.Check(); err != nil {
		return Experiment{}, err
	}
	if Simulated(o.Backend) {
		// The simulation cannot start a Compose project, so test the cluster alone. If the plan is invalid without the
		// project, keep the project: JSONAndFiles below then explains the problem.
		clusterOnly := p.WithoutComposeApp()
		if hadProject := clusterOnly.LacksApp; hadProject && clusterOnly.Check() == nil {
			p = clusterOnly
			notes = append(notes, app.NoComposeInSimNote)
		}
	}
	p, project, err := withComposeServices(ctx, p)
	if err != nil {
		return Experiment{}, err
	}
	if project != nil {
		notes = append(notes, p.App.HostNotes()...) // warns about commands that run outside the project
	}
	if o.SUT != "" && p.Command != "" {
		p.Command += " --server " + plan.ShellQuote(o.SUT) // p.Command is the command line that reruns the test
	}
	// In the simulation the harness itself runs on a simulated machine, so it needs a copy of the plan and of the files
	// that the plan names. Many applications cannot be copied in that way, but real backends can still run them.
	x := Experiment{Scenario: p.Scenario(), Server: p.Server, Notes: notes, plan: &p, project: project}
	planJSON, namedFiles, err := p.JSONAndFiles()
	appOnRealBackend := p.App != nil && !Simulated(o.Backend)
	if err != nil && !appOnRealBackend {
		return Experiment{}, err
	}
	x.File, x.Files = planJSON, namedFiles
	return x, nil
}

// checkStepsSupported returns an error that lists the experiment's steps which the named backend cannot run, and
// suggests other backends. It returns nil if the backend can run all steps.
func (x Experiment) checkStepsSupported(name string) error {
	if x.plan == nil {
		return nil
	}
	return x.plan.CheckBackend(name, backend.Named(name).Missing(), x.suggestBackends)
}

// suggestBackends returns advice that names the backends which can run the experiment and have the needed capabilities.
func (x Experiment) suggestBackends(needs []cluster.Capability) string {
	hasPlanJSON := x.File != nil
	var capable []string
	for _, b := range backend.All() {
		unavailable := b.Missing() // why b lacks each capability that it lacks
		hasCapabilities := unavailable.Missing(needs...) == ""
		if hasCapabilities && (hasPlanJSON || !b.Simulated) {
			capable = append(capable, b.Name)
		}
	}
	if len(capable) == 0 {
		return "no other backend can here"
	}
	return "use --backend " + strings.Join(capable, " or ")
}
