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
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/run/backend"
)

// This file implements 'chaos run --resume'. The gate treats a resumed run as one run, so the remaining scenarios must
// run under the original conditions. The options are restored from the stored [request]. Resuming is refused if the
// harness, the binary under test, an input file or the list of planned scenarios has changed.

// A resumption identifies the earlier run that a session continues.
type resumption struct {
	run   reports.Run
	asked request  // the options with which the run began
	lock  *os.File // the output folder's lock
	// allShards means that the user named no shard. The session then resumes every shard that shares the folder.
	allShards bool
}

// Resume continues the newest run in Options.Out, or the run with Options.RunID. It runs the scenarios that are
// missing, were interrupted or could not run, and reruns an inconclusive scenario once. A failed scenario is not rerun.
//
// Options that have their zero value are restored from the stored run. Other options must match the stored run, except
// that SUT may name the same binary in another way, and Procs may differ. The results are the same as for [Run], but no
// proofs are returned if the run was of a file.
func Resume(ctx context.Context, o *Options, out io.Writer) (_ []reports.Proof, err error) {
	if !exists(filepath.Join(o.Out, reports.RunsFolder)) {
		return nil, errNoRun(o.Out)
	}
	r := &resumption{}
	if r.lock, err = lockAfterKill(ctx, o.Out, o.Notes(out)); err != nil {
		return nil, err
	}
	defer func() { _ = r.lock.Close() }() // the session may already have closed it
	if err := r.find(o); err != nil {
		return nil, err
	}
	restored := *o
	if err := r.restore(&restored); err != nil {
		return nil, err
	}
	if r.asked.File != "" {
		return nil, RunFile(ctx, &restored, out, r.asked.File)
	}
	return Run(ctx, &restored, out)
}

func errNoRun(dir string) error {
	return fmt.Errorf("--resume: %s has no such run to go on with; start one without --resume", dir)
}

// find loads the run to resume, and checks that the same chaos program began it.
func (r *resumption) find(o *Options) error {
	runs, err := reports.Runs(o.Out)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(runs, func(run reports.Run) bool { return o.RunID == "" || run.Info.ID == o.RunID })
	if i < 0 || runs[i].Request == nil {
		return errNoRun(o.Out)
	}
	r.run = runs[i]
	if err := json.Unmarshal(r.run.Request, &r.asked); err != nil {
		return fmt.Errorf("read the run in %s: %w", r.run.Dir(), err)
	}
	return sameDigest("chaos", r.asked.Harness, Harness(o.Version).Digest)
}

// sameDigest returns an error if the digest of what has changed since the run began.
func sameDigest(what, recorded, current string) error {
	if recorded == current {
		return nil
	}
	return fmt.Errorf("--resume: the run began with another %s (%s, not %s); start a new run without --resume", what,
		short(cmp.Or(recorded, "none")), short(cmp.Or(current, "none")))
}

// restore sets o to the options of the stored run. It fails if the user gave a conflicting option.
func (r *resumption) restore(o *Options) error {
	was, info := r.asked, r.run.Info
	shard, err := ParseShard(o.Shard, os.Getenv)
	if err != nil {
		return err
	}
	if o.Backend == backend.Auto {
		o.Backend = ""
	}
	seed, random := "", o.Random.Flags()
	if o.Seeded { // 0 is a valid seed
		seed = fmt.Sprint(o.Seed)
	}
	r.allShards = shard.Count == 0
	if strings.HasSuffix(info.Shard, fmt.Sprint("/", shard.Count)) { // only the shard that began last is stored
		info.Shard = shard.String()
	}
	o.Shard, o.Previous, o.Regressions = shard.String(), absolute(o.Previous), absolute(o.Regressions)
	o.SUT, o.Procs, o.Random = cmp.Or(o.SUT, was.SUT), cmp.Or(o.Procs, was.Procs), was.Random
	o.RunID, o.Seed, o.Seeded, o.resumed = info.ID, info.Seed, true, r
	return cmp.Or(
		inherit("the scenarios", &o.Scenarios, was.Scenarios),
		inherit("--seed", &seed, fmt.Sprint(info.Seed)),
		inherit("--shard", &o.Shard, info.Shard),
		inherit("--backend", &o.Backend, was.Backend),
		inherit("--previous", &o.Previous, was.Previous),
		inherit("--sync", &o.Sync, was.Sync),
		inherit("--file-system", &o.FileSystem, was.FileSystem),
		inherit("--full", &o.Full, was.Full),
		inherit("--race", &o.Race, was.Race),
		inherit("--regressions", &o.Regressions, was.Regressions),
		inherit("the random faults", &random, was.Random.Flags()),
	)
}

// inherit sets *given to the stored value was. It fails if *given is neither zero nor equal to was.
func inherit[T comparable](what string, given *T, was T) error {
	if cmp.Or(*given, was) != was {
		return fmt.Errorf(`--resume: the run has %s "%v", not "%v"; leave that out, or start a new run`, what, was, *given)
	}
	*given = was
	return nil
}

// reopen prepares the output folder for the resumed run. It changes nothing unless the binary, the input files and the
// planned scenarios still match the stored run.
func (s *session) reopen() error {
	r, now := s.opts.resumed, s.request()
	err := sameDigest("binary under test", r.asked.Build, now.Build)
	for _, path := range slices.Sorted(maps.Keys(r.asked.Inputs)) {
		err = cmp.Or(err, sameDigest(path, r.asked.Inputs[path], now.Inputs[path]))
	}
	if err != nil {
		return err
	}
	if !slices.Equal(s.cfg.Plan.Scenarios, r.run.Plan.Scenarios) {
		return errors.New("--resume: the run has planned other scenarios than it would now; resume it where it began")
	}
	if slices.ContainsFunc(s.list, func(sc engine.Scenario) bool { return !slices.Contains(r.run.Scenarios, sc.Name) }) {
		return fmt.Errorf("--resume: shard %s has not begun in %s; leave out --shard, or start it without --resume",
			s.shard, s.opts.Out)
	}
	s.cfg.Plan = r.run.Plan
	pending, err := r.run.Reopen()
	if err != nil {
		return err
	}
	s.note("resuming run %s: %d of %s to go", r.run.Info.ID, len(pending), countScenarios(len(s.list)))
	kept, _ := s.readProofs()
	if p, failed := reports.Gravest(kept); failed {
		s.note("%s has failed, and that stays: %s", p.Evidence.Scenario, s.reportOf(p.Evidence.Scenario))
	}
	return nil
}

// pending returns the scenarios that have no bundle yet. A resumed run keeps the bundles of finished scenarios.
func (s *session) pending() []engine.Scenario {
	return slices.DeleteFunc(slices.Clone(s.list), func(sc engine.Scenario) bool {
		return reports.IsBundle(filepath.Join(s.cfg.OutDir, sc.Name))
	})
}

// resumeHint returns the command that resumes the run, or "" if there is nothing to resume.
func (s *session) resumeHint() string {

	if runs, _ := reports.Runs(s.cfg.OutDir); len(runs) > 0 && runs[0].Resumable() { // the index reports an error
		return ResumeCommand(runs[0], s.opts.Out)
	}
	return ""
}
