package runner

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/plan/planner"
	"github.com/unibus/unibus/scenarios/internal/run/backend"
	"github.com/unibus/unibus/scenarios/internal/run/planfile"
	"github.com/unibus/unibus/sut/cluster/program"
)

// shortestFault is where shrinking stops. Each try takes a minute, and probes need time too.
const shortestFault = time.Second

// Shrink makes a failing plan smaller: that of an experiment or a plan in a file, or for "" the random
// faults of the options. A plan fails if one of the claims that failed at first fails again, in one of
// so many tries. The error is a [reports.StatusError] if the whole plan passes.
func Shrink(ctx context.Context, o *Options, file string, tries int, out io.Writer) error {
	if tries < 1 {
		return fmt.Errorf("--tries is %d; it must be at least 1", tries)
	}
	s := &shrinker{opts: o, tries: tries, out: out, unit: "faults"}
	if file == "" {
		return s.randomFaults(ctx)
	}
	return s.file(ctx, file)
}

// A shrinker tries plans, each in a folder of its own.
type shrinker struct {
	opts   *Options
	tries  int
	out    io.Writer
	claims []string // that failed in the first run
	runs   int
	unit   string // what it removes
}

// randomFaults ends with a command, which can only leave faults out.
func (s *shrinker) randomFaults(ctx context.Context) error {
	o := s.opts
	o.Scenarios = scenarios.RandomFaults
	if err := o.Check(); err != nil {
		return err
	}
	kind, _, err := program.Parse(o.SUT)
	if err != nil {
		return err
	}
	fails := func(keep []int) (bool, error) {
		if len(keep) == 0 {
			return false, nil // as an option it means the whole plan
		}
		what := fmt.Sprintf("%d faults: %s", len(keep), commas(keep))
		return s.fails(ctx, what, func(one *Options) ([]reports.Proof, error) {
			one.Random.OnlyFaults = keep
			return Run(ctx, one, io.Discard)
		})
	}
	all, small := scenarios.PlanRandomFaults(kind, o.Seed, o.Random).Numbers(), *o
	return WithLock(o.Out, func() error {
		if bad, err := fails(all); !bad {
			return s.passes(len(all), err)
		}
		if small.Random.OnlyFaults, err = planner.Reduce(all, fails); err != nil {
			return err
		}
		small.Backend = o.Backend
		return s.report(len(all), scenarios.PlanRandomFaults(kind, o.Seed, small.Random).Lines(), small.randomCommand())
	})
}

// randomCommand is what a reader types to run the random faults of the options.
func (o Options) randomCommand() string {
	return "chaos run " + scenarios.RandomFaults + o.randomFlags()
}

func (o Options) randomFlags() string {
	c := fmt.Sprintf(" --seed %d", o.Seed)
	if o.Random.For > 0 {
		c += fmt.Sprintf(" --for %v", o.Random.For)
	}
	if o.Random.AllowQuorumLoss {
		c += " --allow-quorum-loss"
	}
	if o.SUT != string(engine.DefaultKind) {
		c += " --sut " + plan.Quoted(o.SUT)
	}
	if o.FileSystem != "" {
		c += " --file-system " + string(o.FileSystem)
	}
	if o.Sync != "" {
		c += " --sync " + o.Sync
	}
	if len(o.Random.OnlyFaults) > 0 {
		c += " --only-faults " + commas(o.Random.OnlyFaults)
	}
	return c + o.backendFlag()
}

func (o Options) backendFlag() string {
	if o.Backend == backend.Auto {
		return ""
	}
	return " --backend " + o.Backend
}

func commas(ns []int) string { return strings.ReplaceAll(strings.Trim(fmt.Sprint(ns), "[]"), " ", ",") }

// file writes the smallest plan beside the file.
func (s *shrinker) file(ctx context.Context, path string) error {
	p, err := planfile.Read(path, s.opts.SUT)
	if err != nil {
		return err
	}
	again := "chaos shrink " + fileArguments{path, s.opts.SUT}.String() // no file has the plan of a try
	if p = s.opts.fixed(p); p.Script != nil {
		p.Command = again
		return WithLock(s.opts.Out, func() error { return s.script(ctx, p, path) })
	}
	fails := func(steps []engine.StepSpec) (bool, error) {
		next := p
		if next.Steps, next.Command = steps, again; next.Check() != nil {
			return false, nil //nolint:nilerr // a step needs one that was removed
		}
		return s.fails(ctx, next.Story(), func(one *Options) ([]reports.Proof, error) {
			return RunPlan(ctx, one, io.Discard, next)
		})
	}
	whole := len(faultLines(p.Steps))
	return WithLock(s.opts.Out, func() error {
		if bad, err := fails(p.Steps); !bad {
			return s.passes(whole, err)
		}
		if p.Steps, err = planner.Shrink(p.Steps, shortestFault, fails); err != nil {
			return err
		}
		if p.App != nil { // a plan in JSON has none
			return s.report(whole, faultLines(p.Steps), "leave only these faults in "+path)
		}
		run, err := s.save(p, path)
		if err != nil {
			return err
		}
		return s.report(whole, faultLines(p.Steps), run)
	})
}

// save writes a plan beside the file that it comes from, and returns the command that runs it.
func (s *shrinker) save(p plan.Plan, path string) (string, error) {
	to := strings.TrimSuffix(path, filepath.Ext(path)) + ".small.json"
	b, err := p.JSON()
	if err == nil {
		err = os.WriteFile(to, b, 0o600) // it has the configuration, with its passwords
	}
	return plan.RunCommand(to) + s.opts.backendFlag(), err
}

// fixed leaves nothing of a plan to the seed that would change when steps are removed. It draws the
// random steps, and gives each fault a label, from which it has its victims.
func (o *Options) fixed(p plan.Plan) plan.Plan {
	switch {
	case o.Seeded:
	case p.Seed != nil:
		o.Seed = *p.Seed
	default:
		o.Seed = newSeed()
	}
	o.Seeded, o.SUT, p.Seed, p.Doc, p.Command = true, "", &o.Seed, "", ""
	p = p.Drawn(engine.NewPlan(p.Scenario(), p.ServerKind(), o.Seed, false, engine.RandomFaults{}))
	for i, step := range p.Steps {
		if planner.IsFault(step) && step.Label == "" {
			p.Steps[i].Label = fmt.Sprintf("fault-%d-%s", i+1, step.Verb) // as the engine names it
		}
	}
	return p
}

func faultLines(steps []engine.StepSpec) (lines []string) {
	for _, step := range steps {
		if planner.IsFault(step) {
			lines = append(lines, "  "+reports.Printable(step.String()))
		}
	}
	return lines
}

// fails runs a plan until it fails as the first one did, at most tries times.
func (s *shrinker) fails(ctx context.Context, what string, run func(*Options) ([]reports.Proof, error)) (bool, error) {
	for range s.tries {
		p, err := s.try(ctx, what, run)
		if err != nil {
			return false, err
		}
		if p.Status != reports.StatusFail {
			continue
		}
		failed := failedClaims(p)
		if s.claims == nil {
			s.claims = failed
		}
		if slices.ContainsFunc(failed, func(c string) bool { return slices.Contains(s.claims, c) }) {
			return true, nil
		}
	}
	return false, nil
}

func (s *shrinker) try(ctx context.Context, what string, run func(*Options) ([]reports.Proof, error)) (
	p reports.Proof, _ error) {
	s.runs++
	one := *s.opts
	one.Out = filepath.Join(s.opts.Out, fmt.Sprintf("try-%03d", s.runs))
	_, _ = fmt.Fprintf(s.out, "try %d: %s\n", s.runs, reports.Printable(what))
	proofs, err := run(&one)
	if ctx.Err() != nil {
		return p, reports.StatusInconclusive.Errorf("interrupted after %d runs", s.runs)
	}
	if len(proofs) == 0 {
		return p, err
	}
	p = proofs[0]
	s.opts.Backend = p.Evidence.Env.Backend // for the later tries, and the command at the end
	_, _ = fmt.Fprintf(s.out, "       %s %s\n", p.Status, reports.Printable(p.Why))
	return p, nil
}

func failedClaims(p reports.Proof) (ids []string) {
	for _, c := range p.Claims {
		if c.Claim.Expect == check.Pass && c.Result.Verdict == check.Fail {
			ids = append(ids, c.Claim.ID)
		}
	}
	return ids
}

// passes is the error for a whole plan that did not fail.
func (s *shrinker) passes(faults int, err error) error {
	if err != nil {
		return err
	}
	return reports.StatusInconclusive.Errorf("the whole plan of %d %s did not fail in %d runs: there is nothing to "+
		"reduce", faults, s.unit, s.runs)
}

func (s *shrinker) report(whole int, left []string, again string) error {
	if _, err := fmt.Fprintf(s.out, "\nsmallest failing plan: %d of %d %s, after %d runs; failing: %s\n%s\n\n"+
		"run it again: %s\n", len(left), whole, s.unit, s.runs, strings.Join(s.claims, ", "), strings.Join(left, "\n"),
		again); err != nil {
		return fmt.Errorf("print result: %w", err)
	}
	return nil
}
