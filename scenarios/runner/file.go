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

// RunFile runs an experiment, a plan as JSON, or a finding of exploration. Options.SUT replaces its
// server unless it is "". Mistakes in an experiment are an [*experiment.Problems].
func RunFile(ctx context.Context, o *Options, out io.Writer, path string) error {
	o.file = fileArguments{path, o.SUT}
	defer func() { o.file = fileArguments{} }()
	f, err := readPlanFile(ctx, path, o.SUT)
	if err == nil {
		err = f.run(ctx, o, out)
	}
	if errors.As(err, new(plan.Mistakes)) {
		return fmt.Errorf("%s: %s", path, strings.ReplaceAll(err.Error(), "\n", "\n"+path+": "))
	}
	return err
}

// run runs the plan. Of a finding it also says whether it fails as the explored run did.
func (f planFile) run(ctx context.Context, o *Options, out io.Writer) error {
	proofs, err := runPlan(ctx, o, out, f.plan, f.notes)
	if f.finding != nil && len(proofs) > 0 && !o.JSON {
		bundle := os.DirFS(filepath.Join(o.Out, proofs[0].Evidence.Scenario))
		say(out, "", verdictOn(*f.finding, proofs[0], bundle, f.path))
	}
	return f.locate(err)
}

// RunPlan is [RunFile] for a plan, and also returns its proof.
func RunPlan(ctx context.Context, o *Options, out io.Writer, p plan.Plan) ([]reports.Proof, error) {
	return runPlan(ctx, o, out, p, p.LeftOut)
}

func runPlan(ctx context.Context, o *Options, out io.Writer, p plan.Plan, notes []string) ([]reports.Proof, error) {
	x, err := newExperiment(ctx, o, p, notes)
	if err != nil {
		return nil, err
	}
	own := *o
	if !own.Seeded && p.Seed != nil {
		own.Seed, own.Seeded = *p.Seed, true
	}
	proofs, err := runExperiment(ctx, &own, out, x)
	o.Seed, o.Seeded = own.Seed, own.Seeded
	return proofs, err
}

// newExperiment checks a plan, and fits it to the server and the backend of the options.
func newExperiment(ctx context.Context, o *Options, p plan.Plan, notes []string) (Experiment, error) {
	p, err := planfile.WithServer(p, cmp.Or(o.SUT, p.Server, string(engine.DefaultKind)))
	if err := cmp.Or(err, p.Check()); err != nil {
		return Experiment{}, err
	}
	if Simulated(o.Backend) {
		if alone := p.WithoutProject(); alone.LacksApp && alone.Check() == nil { // or its steps need the project
			p, notes = alone, append(notes, app.ProjectNotSimulated)
		}
	}
	p, project, err := withServices(ctx, p)
	if err != nil {
		return Experiment{}, err
	}
	if project != nil {
		notes = append(notes, p.App.HostNotes()...)
	}
	if o.SUT != "" && p.Command != "" {
		p.Command += " --server " + plan.Quoted(o.SUT)
	}
	x := Experiment{Scenario: p.Scenario(), Server: p.Server, Notes: notes, plan: &p, project: project}
	if x.File, x.Files, err = p.Packed(); err != nil && (Simulated(o.Backend) || p.App == nil) {
		return Experiment{}, err
	}
	return x, nil
}

// playable returns the steps of an experiment that a backend cannot play.
func (x Experiment) playable(name string) error {
	if x.plan == nil {
		return nil
	}
	return x.plan.Playable(name, backend.Named(name).Missing(), func(needs []cluster.Capability) string {
		var able []string
		for _, other := range backend.All() {
			if other.Missing().Missing(needs...) == "" && (!other.Simulated || x.File != nil) {
				able = append(able, other.Name)
			}
		}
		if len(able) == 0 {
			return "no other backend can here"
		}
		return "use --backend " + strings.Join(able, " or ")
	})
}
