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

	"github.com/dustin/go-humanize/english"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/plan/planner"
	"github.com/unibus/unibus/scenarios/internal/run/backend"
	"github.com/unibus/unibus/scenarios/internal/run/planfile"
	"github.com/unibus/unibus/sut/cluster/program"
)

// This file implements 'chaos shrink', which minimizes a failing plan by rerunning it with fewer or shorter faults.
// Failures depend on timing, so each candidate plan gets several tries. A candidate counts as failing only if it fails
// a claim that the original plan failed; otherwise the search could drift to an unrelated bug. Plans with a script are
// handled in shrink_script.go.
//
// A plan describes a test as data, and its steps include the faults. A claim is one check of a run, such as "no
// acknowledged message is lost", and a proof holds the verdicts of all claims. The search itself is in package
// planner: Reduce removes ever smaller chunks of a list while the callback still reports a failure, and Shrink also
// shortens faults.

// shortestFault is the duration below which faults are not shortened. Each try takes about a minute, and the probes
// that confirm a fault need time too.
const shortestFault = time.Second

// Shrink minimizes the failing experiment or plan in file. If file is "", it minimizes the random faults that the
// options describe. Each candidate runs up to tries times, and counts as failing if a claim that failed in the original
// plan fails again. The error is a [reports.StatusError] if the original plan does not fail.
func Shrink(ctx context.Context, o *Options, file string, tries int, out io.Writer) error {
	if tries < 1 {
		return fmt.Errorf("--tries is %d; it must be at least 1", tries)
	}
	s := &shrinker{opts: o, tries: tries, out: out, unit: "fault"}
	if file == "" {
		return s.randomFaults(ctx)
	}
	return s.file(ctx, file)
}

// A shrinker runs candidate plans, each try in a separate output folder.
type shrinker struct {
	opts   *Options
	tries  int
	out    io.Writer
	claims []string // IDs of the claims that failed in the first failing run
	runs   int      // tries so far, of all candidates
	unit   string   // "fault" or "step", for messages
}

// randomFaults minimizes the random-faults scenario. The result is a command with --only-faults, so faults can be
// removed but not shortened.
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
			return false, nil // an empty OnlyFaults would select all faults
		}
		what := english.Plural(len(keep), "fault", "") + ": " + commas(keep)
		return s.fails(ctx, what, func(tryOpts *Options) ([]reports.Proof, error) {
			tryOpts.Random.OnlyFaults = keep
			return Run(ctx, tryOpts, io.Discard)
		})
	}
	all := scenarios.PlanRandomFaults(kind, o.Seed, o.Random).Numbers() // as --only-faults counts them
	small := *o
	return WithLock(o.Out, func() error {
		if failed, err := fails(all); !failed {
			return s.errNotFailing(len(all), err)
		}
		if small.Random.OnlyFaults, err = planner.Reduce(all, fails); err != nil {
			return err
		}
		small.Backend = o.Backend // the tries have replaced "auto" with the backend that they used
		return s.report(len(all), scenarios.PlanRandomFaults(kind, o.Seed, small.Random).Lines(), small.randomCommand())
	})
}

// randomCommand returns the command that runs the random faults described by o.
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
		c += " --sut " + plan.ShellQuote(o.SUT)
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

// commas formats ns as "1,2,3".
func commas(ns []int) string { return strings.ReplaceAll(strings.Trim(fmt.Sprint(ns), "[]"), " ", ",") }

// file minimizes the plan at path and saves the result next to that file.
func (s *shrinker) file(ctx context.Context, path string) error {
	p, err := planfile.Read(path, s.opts.SUT)
	if err != nil {
		return err
	}
	// No file holds a candidate plan, so the reports of the tries name this command as the way to rerun them.
	rerunCommand := "chaos shrink " + fileArguments{path: path, server: s.opts.SUT}.String()
	p = s.opts.pinRandomChoices(p)
	if p.Script != nil {
		p.Command = rerunCommand
		return WithLock(s.opts.Out, func() error { return s.script(ctx, p, path) })
	}
	fails := func(steps []engine.StepSpec) (bool, error) {
		next := p
		next.Steps = steps
		next.Command = rerunCommand
		if next.Check() != nil {
			return false, nil //nolint:nilerr // a step needs one that was removed
		}
		return s.fails(ctx, next.StepsSummary(), func(tryOpts *Options) ([]reports.Proof, error) {
			return RunPlan(ctx, tryOpts, io.Discard, next)
		})
	}
	total := len(faultLines(p.Steps))
	return WithLock(s.opts.Out, func() error {
		if failed, err := fails(p.Steps); !failed {
			return s.errNotFailing(total, err)
		}
		if p.Steps, err = planner.Shrink(p.Steps, shortestFault, fails); err != nil {
			return err
		}
		if p.App != nil { // a JSON plan cannot hold an application
			return s.report(total, faultLines(p.Steps), "leave only these faults in "+path)
		}
		run, err := s.save(p, path)
		if err != nil {
			return err
		}
		return s.report(total, faultLines(p.Steps), run)
	})
}

// save writes p next to path, the file that it was derived from, and returns the command that runs p.
func (s *shrinker) save(p plan.Plan, path string) (string, error) {
	to := strings.TrimSuffix(path, filepath.Ext(path)) + ".small.json"
	b, err := p.JSON()
	if err == nil {
		err = os.WriteFile(to, b, 0o600) // the configuration in the plan may contain passwords
	}
	return plan.RunCommand(to) + s.opts.backendFlag(), err
}

// pinRandomChoices returns p in a form whose remaining steps do not change when other steps are removed. It fixes the
// seed in both p and o, and expands random steps into concrete ones. It also labels each fault: a fault's victims are
// derived from its label, and the default label depends on the step's position.
func (o *Options) pinRandomChoices(p plan.Plan) plan.Plan {
	switch {
	case o.Seeded:
	case p.Seed != nil:
		o.Seed = *p.Seed
	default:
		o.Seed = newSeed()
	}
	o.Seeded = true
	o.SUT = "" // the plan already names this server
	p.Seed = &o.Seed
	p.Doc = "" // each candidate gets a generated description of its own steps
	p.Command = ""
	// ForRun picks the random steps as a run with this seed would. An engine.Plan holds such a run's seed and options.
	const fullRun = false
	p = p.ForRun(engine.NewPlan(p.Scenario(), p.ServerKind(), o.Seed, fullRun, engine.RandomFaults{}))
	for i, step := range p.Steps {
		if planner.IsFault(step) && step.Label == "" {
			p.Steps[i].Label = fmt.Sprintf("fault-%d-%s", i+1, step.Verb) // the engine's default label
		}
	}
	return p
}

// faultLines returns one printable line for each fault among steps.
func faultLines(steps []engine.StepSpec) (lines []string) {
	for _, step := range steps {
		if planner.IsFault(step) {
			lines = append(lines, "  "+text.Printable(step.String()))
		}
	}
	return lines
}

// fails runs a candidate up to s.tries times, and reports whether it failed one of s.claims. The first failing run sets
// s.claims.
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

// try runs a candidate once, prints its status and returns its proof. what describes the candidate.
func (s *shrinker) try(ctx context.Context, what string, run func(*Options) ([]reports.Proof, error)) (
	p reports.Proof, _ error) {
	s.runs++
	tryOpts := *s.opts
	tryOpts.Out = filepath.Join(s.opts.Out, fmt.Sprintf("try-%03d", s.runs))
	_, _ = fmt.Fprintf(s.out, "try %d: %s\n", s.runs, text.Printable(what))
	proofs, err := run(&tryOpts)
	if ctx.Err() != nil {
		return p, reports.StatusInconclusive.Errorf("interrupted after %s", english.Plural(s.runs, "run", ""))
	}
	if len(proofs) == 0 {
		return p, err
	}
	p = proofs[0]
	s.opts.Backend = p.Evidence.Env.Backend // pin it for later tries and the final command
	_, _ = fmt.Fprintf(s.out, "       %s %s\n", p.Status, text.Printable(p.Why))
	return p, nil
}

// failedClaims returns the IDs of the claims that were expected to pass but failed.
func failedClaims(p reports.Proof) (ids []string) {
	for _, c := range p.Claims {
		if c.Claim.Expect == check.Pass && c.Result.Verdict == check.Fail {
			ids = append(ids, c.Claim.ID)
		}
	}
	return ids
}

// errNotFailing returns the error for an original plan that did not fail, or err if it is not nil.
func (s *shrinker) errNotFailing(faults int, err error) error {
	if err != nil {
		return err
	}
	return reports.StatusInconclusive.Errorf("the whole plan of %s did not fail in %s: there is nothing to reduce",
		english.Plural(faults, s.unit, ""), english.Plural(s.runs, "run", ""))
}

// report prints the minimized plan. total is the original number of faults or steps, left has a line for each
// remaining one, and again tells the user how to run the result.
func (s *shrinker) report(total int, left []string, again string) error {
	if _, err := fmt.Fprintf(s.out, "\nsmallest failing plan: %d of %s, after %s; failing: %s\n%s\n\n"+
		"run it again: %s\n", len(left), english.Plural(total, s.unit, ""), english.Plural(s.runs, "run", ""),
		strings.Join(s.claims, ", "), strings.Join(left, "\n"), again); err != nil {
		return fmt.Errorf("print result: %w", err)
	}
	return nil
}
