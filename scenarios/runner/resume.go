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

// A resumption is the run that a session goes on with.
type resumption struct {
	run   reports.Run
	asked request
	lock  *os.File // of the output folder
	// allShards means that the user named no shard. The session then resumes every shard that shares the folder.
	allShards bool
}

// Resume goes on with the newest run in Options.Out, or with the one of Options.RunID. It runs what is missing, was
// interrupted or could not run, and repeats an inconclusive scenario once. A failure stays.
//
// Options with their zero value come from the run's record. Others must agree with it, but SUT may be any name of the
// same binary. The result is that of [Run], without proofs for a file.
func Resume(ctx context.Context, o *Options, out io.Writer) (_ []reports.Proof, err error) {
	if !exists(filepath.Join(o.Out, reports.RunsFolder)) {
		return nil, errNoRun(o.Out)
	}
	r := &resumption{}
	if r.lock, err = lockAfterKill(ctx, o.Out, o.Notes(out)); err != nil {
		return nil, err
	}
	defer func() { _ = r.lock.Close() }() // the session may have done so
	if err := r.find(o); err != nil {
		return nil, err
	}
	own := *o
	if err := r.restore(&own); err != nil {
		return nil, err
	}
	if r.asked.File != "" {
		return nil, RunFile(ctx, &own, out, r.asked.File)
	}
	return Run(ctx, &own, out)
}

func errNoRun(dir string) error {
	return fmt.Errorf("--resume: %s has no such run to go on with; start one without --resume", dir)
}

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

func sameDigest(what, was, is string) error {
	if was == is {
		return nil
	}
	return fmt.Errorf("--resume: the run began with another %s (%s, not %s); start a new run without --resume", what,
		short(cmp.Or(was, "none")), short(cmp.Or(is, "none")))
}

// restore gives the options the values of the run.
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
	if o.Seeded { // 0 is a seed too
		seed = fmt.Sprint(o.Seed)
	}
	r.allShards = shard.Count == 0
	if strings.HasSuffix(info.Shard, fmt.Sprint("/", shard.Count)) { // the record names only the last shard to begin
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

func inherit[T comparable](what string, given *T, was T) error {
	if cmp.Or(*given, was) != was {
		return fmt.Errorf(`--resume: the run has %s "%v", not "%v"; leave that out, or start a new run`, what, was, *given)
	}
	*given = was
	return nil
}

// reopen changes the folder only if the session would make the same run.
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

// pending leaves out the scenarios whose bundles a resumed run keeps.
func (s *session) pending() []engine.Scenario {
	return slices.DeleteFunc(slices.Clone(s.list), func(sc engine.Scenario) bool {
		return reports.IsBundle(filepath.Join(s.cfg.OutDir, sc.Name))
	})
}

// goOn returns the command that resumes the run, or "" if that would do nothing.
func (s *session) goOn() string {
	if runs, _ := reports.Runs(s.cfg.OutDir); len(runs) > 0 && runs[0].Resumable() { // the index reports an error
		return ResumeCommand(runs[0], s.opts.Out)
	}
	return ""
}
