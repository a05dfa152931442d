package runner

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/outdir"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/run/backend"
)

// This file implements 'chaos run --resume'. The gate treats a resumed run as one run, so the remaining scenarios must
// run under the original conditions. The options are restored from the stored [request]. Resuming is refused if the
// harness, the binary under test, an input file or the list of planned scenarios has changed.
//
// The gate ('chaos gate') decides from a run's results whether a build may be deployed. A session is one invocation
// of the runner, and s.list its scenarios. A bundle is the result folder of one finished scenario. A shard, written
// as "2/4", is one part of a run whose scenarios are split between several invocations.

// A resumption identifies the earlier run that a session continues.
type resumption struct {
	run      outdir.Run
	original request // the options with which the run began
	// allShards means that the user named no shard. The session then resumes every shard that shares the folder.
	allShards bool
	// extends means that the session may add scenarios to the run; see [RunForGate].
	extends bool
}

// Resume continues the newest run in Options.Out, or the run with Options.RunID. It runs the scenarios that are
// missing, were interrupted or could not run, and reruns once those that a problem of the machine made inconclusive.
//
// Options that have their zero value are restored from the stored run. Other options must match the stored run, except
// that SUT may name the same binary in another way, and Procs may differ. The results are the same as for [Run], but no
// proofs are returned if the run was of a file.
func Resume(ctx context.Context, o *Options, out io.Writer) ([]reports.Proof, error) {
	if !exists(filepath.Join(o.Out, outdir.RunsFolder)) {
		return nil, errNoRun(o.Out)
	}
	r := &resumption{}
	lock, err := lockAfterKill(ctx, o.Out, o.Notes(out))
	if err != nil {
		return nil, err
	}
	defer func() { _ = lock.Close() }() // the session may already have closed it
	if err := r.loadRun(o); err != nil {
		return nil, err
	}
	restored := *o
	restored.lock = lock
	if err := r.restore(&restored); err != nil {
		return nil, err
	}
	if r.original.File != "" {
		return nil, RunFile(ctx, &restored, out, r.original.File)
	}
	return Run(ctx, &restored, out)
}

func errNoRun(dir string) error {
	return fmt.Errorf("--resume: %s has no such run to resume; start a new run without --resume", dir)
}

// loadRun loads the run to resume, and checks that the same chaos program began it.
func (r *resumption) loadRun(o *Options) error {
	runs, err := outdir.Runs(o.Out)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(runs, func(run outdir.Run) bool { return o.RunID == "" || run.Info.ID == o.RunID })
	if i < 0 || runs[i].Request == nil {
		return errNoRun(o.Out)
	}
	r.run = runs[i]
	if err := json.Unmarshal(r.run.Request, &r.original); err != nil {
		return fmt.Errorf("read the run in %s: %w", r.run.Dir(), err)
	}
	return checkDigest("chaos", r.original.Harness, Harness(o.Version).Digest)
}

// checkDigest returns an error if the digest of what has changed since the run began.
func checkDigest(what, recorded, current string) error {
	if recorded == current {
		return nil
	}
	return fmt.Errorf("cannot continue the run: it began with another %s (%s, not %s); start a new run", what,
		short(cmp.Or(recorded, "none")), short(cmp.Or(current, "none")))
}

// restore sets o to the options of the stored run. It fails if the user gave a conflicting option.
func (r *resumption) restore(o *Options) error {
	was := r.original
	info := r.run.Info
	shard, err := ParseShard(o.Shard, os.Getenv)
	if err != nil {
		return err
	}
	if o.Backend == backend.Auto {
		o.Backend = ""
	}
	// Keep the user's seed and random faults as text, in which "" means not given, before o is overwritten below.
	seed := ""
	random := o.Random.Flags()
	if o.Seeded { // 0 is a valid seed
		seed = fmt.Sprint(o.Seed)
	}
	r.allShards = shard.Count == 0
	if strings.HasSuffix(info.Shard, fmt.Sprint("/", shard.Count)) {
		// Only the shard that began last is stored, so accept any shard of the same split: 1/4 if 3/4 is stored.
		info.Shard = shard.String()
	}
	o.Shard = shard.String()
	o.Previous = absIfExists(o.Previous)
	o.Regressions = absIfExists(o.Regressions)
	o.SUT = cmp.Or(o.SUT, was.SUT)
	o.Procs = cmp.Or(o.Procs, was.Procs)
	o.Random = was.Random
	o.RunID = info.ID
	o.Seed = info.Seed
	o.Seeded = true
	o.resumed = r
	// The options are independent of each other. Report the first conflict.
	conflicts := []error{
		restoreOption("the scenarios", &o.Scenarios, was.Scenarios),
		restoreOption("--seed", &seed, fmt.Sprint(info.Seed)),
		restoreOption("--shard", &o.Shard, info.Shard),
		restoreOption("--backend", &o.Backend, was.Backend),
		restoreOption("--previous", &o.Previous, was.Previous),
		restoreOption("--sync", &o.Sync, was.Sync),
		restoreOption("--file-system", &o.FileSystem, was.FileSystem),
		restoreOption("--full", &o.Full, was.Full),
		restoreOption("--race", &o.Race, was.Race),
		restoreOption("--regressions", &o.Regressions, was.Regressions),
		restoreOption("the random faults", &random, was.Random.Flags()),
	}
	for _, err := range conflicts {
		if err != nil {
			return err
		}
	}
	return nil
}

// restoreOption sets *given to the stored value was. It fails if *given is neither zero nor equal to was.
func restoreOption[T comparable](what string, given *T, was T) error {
	var zero T
	if *given != zero && *given != was {
		return fmt.Errorf(`--resume: the run has %s "%v", not "%v"; leave that out, or start a new run`, what, was, *given)
	}
	*given = was
	return nil
}

// reopen prepares the output folder for the resumed run. It changes nothing unless the binary, the input files and the
// planned scenarios still match the stored run.
func (s *session) reopen() error {
	r := s.opts.resumed
	now := s.request()
	if err := checkDigest("binary under test", r.original.Build, now.Build); err != nil {
		return err
	}
	for _, path := range slices.Sorted(maps.Keys(r.original.Inputs)) {
		if err := checkDigest(path, r.original.Inputs[path], now.Inputs[path]); err != nil {
			return err
		}
	}
	if !slices.Equal(s.cfg.Plan.Regressions, r.run.Plan.Regressions) ||
		!s.cfg.Plan.Includes(r.run.Plan) || !r.extends && !r.run.Plan.Includes(s.cfg.Plan) {
		return errors.New("cannot continue the run: its scenarios have changed since it began; start a new run")
	}
	added := s.record()
	added.Scenarios = slices.DeleteFunc(added.Scenarios, func(name string) bool {
		return slices.Contains(r.run.Scenarios, name)
	})
	if len(added.Scenarios) > 0 && !r.extends {
		return fmt.Errorf("--resume: shard %s has not begun in %s; leave out --shard, or start it without --resume",
			s.shard, s.opts.Out)
	}
	pending, err := r.run.Reopen()
	if err != nil {
		return err
	}
	if len(added.Scenarios) == 0 {
		s.cfg.Plan = r.run.Plan
	} else if err := s.begin(added, outdir.Run.Extend); err != nil {
		return err
	}
	s.note("resuming run %s: %d of %s to go", r.run.Info.ID, len(pending)+len(added.Scenarios),
		countScenarios(len(s.list)))
	kept, _ := s.readProofs()
	if p, failed := reports.Gravest(kept); failed {
		s.note("%s has already failed and is not rerun: %s", p.Evidence.Scenario, s.reportOf(p.Evidence.Scenario))
	}
	return nil
}

// pendingScenarios returns the scenarios that have no bundle yet. A resumed run keeps the bundles of finished
// scenarios.
func (s *session) pendingScenarios() []engine.Scenario {
	return slices.DeleteFunc(slices.Clone(s.list), func(sc engine.Scenario) bool {
		return bundle.Is(filepath.Join(s.cfg.OutDir, sc.Name))
	})
}

// resumeHint returns the command that resumes the run, or "" if there is nothing to resume.
func (s *session) resumeHint() string {
	// runs[0] is the newest run. An error is ignored here, because writing the index reports it.
	if runs, _ := outdir.Runs(s.cfg.OutDir); len(runs) > 0 && runs[0].Resumable() {
		return ResumeCommand(runs[0], s.opts.Out)
	}
	return ""
}
