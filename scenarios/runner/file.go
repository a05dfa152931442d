package runner

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"reflect"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/scenarios/internal/backend"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/spelling"
)

// RunFile runs an experiment, a plan as JSON, or a finding of exploration. Options.SUT replaces its
// server unless it is "". Mistakes in an experiment are an [*experiment.Problems].
func RunFile(ctx context.Context, o *Options, out io.Writer, path string) error {
	run := runJSON
	if explore.IsFinding(path) {
		run = runFinding
	} else if _, isPlan, err := readJSON(path); err == nil && !isPlan {
		run = runYAML
	}
	o.file = fileArguments(path, o.SUT)
	defer func() { o.file = "" }()
	err := run(ctx, o, out, path)
	if errors.As(err, new(plan.Mistakes)) {
		return fmt.Errorf("%s: %s", path, strings.ReplaceAll(err.Error(), "\n", "\n"+path+": "))
	}
	return err
}

// readJSON reads a plan, unless the file is an experiment.
func readJSON(path string) (p plan.Plan, isPlan bool, err error) {
	content, err := spelling.ReadFile(path, plan.MaxBytes)
	if err != nil && strings.HasSuffix(path, ".json") { // else experiment.Read reports it
		return p, true, err
	}
	var head struct {
		Format string          `json:"format"`
		Plan   json.RawMessage `json:"plan"` // as --dry-run --json prints it
	}
	if err := json.Unmarshal(content, &head); err != nil && strings.HasSuffix(path, ".json") {
		return p, true, fmt.Errorf("%s is not one value of JSON: %w", path, err)
	}
	switch {
	case head.Format != "":
	case head.Plan != nil:
		content = head.Plan
	default:
		return p, false, nil
	}
	if p, err = plan.Parse(content); err != nil {
		return p, true, fmt.Errorf("%s: %w", path, err)
	}
	p.Command = plan.RunCommand(path)
	return p, true, nil
}

func runJSON(ctx context.Context, o *Options, out io.Writer, path string) error {
	p, _, err := readJSON(path)
	if err == nil {
		_, err = RunPlan(ctx, o, out, p)
	}
	return err
}

func readYAML(ctx context.Context, path, server string) (*experiment.File, error) {
	f, err := experiment.Read(path)
	if err != nil {
		return nil, err
	}
	return f, f.AskServers(ctx, server, os.Stderr)
}

func runYAML(ctx context.Context, o *Options, out io.Writer, path string) error {
	f, err := readYAML(ctx, path, o.SUT)
	if err != nil {
		return err
	}
	_, err = runPlan(ctx, o, out, f.Plan(), f.Notes())
	if errors.Is(err, app.ErrNotSimulated) && f.App != nil {
		return &experiment.Problems{File: path, List: []experiment.Problem{{Line: f.App.Line, Text: err.Error()}}}
	}
	return f.Locate(err)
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
	p, err := withServer(p, cmp.Or(o.SUT, p.Server, string(engine.DefaultKind)))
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

// withServer returns the plan for a server, which may be another one than its own.
func withServer(p plan.Plan, server string) (plan.Plan, error) {
	if server == p.Server {
		return p, nil
	}
	if p.Server, p.Kind = server, kindOf(server); p.Kind == cluster.NATSServer {
		p.Mutant = ""
		return p, nil
	}
	if p.Config != nil && !reflect.DeepEqual(p.Config, plan.Unconfigured()) {
		return p, fmt.Errorf("--server: %s writes its own configuration, and cannot take that of the experiment", p.Kind)
	}
	p.Config = nil
	return p, nil
}

// kindOf is the program that a name of a server stands for.
func kindOf(server string) cluster.Kind {
	if kind, _, err := program.Parse(server); err == nil {
		return kind
	}
	return cluster.NATSServer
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
