package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"github.com/spf13/pflag"

	"github.com/unibus/unibus/cmd/internal/nightly"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/outdir"
	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios/runner"
)

// This file implements 'chaos nightly --resume'. Each shard keeps a progress file with the plan, the flags, the
// harness digest and the completed steps. Scenarios are resumed by the runner; an interrupted failover comparison
// or search starts over.
//
// A shard is one machine's part of the nightly run, and a column is one build of its plan. The harness digest
// identifies the chaos binary.

// resolveShardDir parses --shard and sets the shard's output directory.
func (n *nightlyRun) resolveShardDir() (err error) {
	n.shard, err = runner.ParseShard(cmp.Or(n.opts.Shard, "1/1"), os.Getenv)
	n.dir = filepath.Join(n.opts.Out, shardsFolder, fmt.Sprintf("%d-of-%d", n.shard.Index, n.shard.Count))
	return err
}

// restoreProgress reads the progress file, and sets the flags to the values that the interrupted run started with. A
// flag that is given with a different value is an error.
func (n *nightlyRun) restoreProgress(flags *pflag.FlagSet) (err error) {
	switch n.progress, err = nightly.ReadProgress(n.dir); {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%s has no nightly run to resume; start one without --resume, or name its --shard", n.dir)
	case err != nil:
		return err
	case n.progress.Harness != runner.Harness(n.opts.Version).Digest:
		return errors.New("the nightly run was started by a different build of chaos; start a new run without --resume")
	}
	for name, given := range n.resumeFlagValues(n.opts.Seed) {
		saved := n.progress.Flags[name]
		if flags.Changed(name) && given != saved {
			return fmt.Errorf("the run started with --%s %q, not %q; omit the flag, or start a new run", name, saved, given)
		}
		if err := flags.Set(name, saved); err != nil {
			return err
		}
	}
	return nil
}

// resumeFlagValues returns the values of the flags that must not change when a run is resumed.
func (n *nightlyRun) resumeFlagValues(seed uint64) map[string]string {
	return map[string]string{"seed": strconv.FormatUint(seed, 10), "backend": n.opts.Backend, "plan": n.planFile,
		"policy": n.policyFile, "explore": n.exploreDuration.String()}
}

// begin starts a new nightly run, unless resuming. It archives the previous run's results, so that they cannot be
// mistaken for new results, and writes a new progress file.
func (n *nightlyRun) begin(runs []runner.Options) error {
	if n.resume {
		return nil
	}
	if err := n.removeExploration(filepath.Join(n.dir, explorationFolder)); err != nil {
		return err
	}
	// Remove the old progress before archiving, so that an interruption cannot leave it to be resumed without its
	// bundles.
	if err := os.RemoveAll(filepath.Join(n.dir, nightly.ProgressFile)); err != nil {
		return err
	}
	for _, o := range runs {
		err := n.archiveBundles(o.Out)
		if err == nil && n.opts.Shard == "" { // with shards, --report archives the merged directory
			err = n.archiveBundles(filepath.Join(n.opts.Out, filepath.Base(o.Out)))
		}
		if err != nil {
			return err
		}
	}
	n.progress.Harness = runner.Harness(n.opts.Version).Digest
	n.progress.Flags = n.resumeFlagValues(runs[0].Seed)
	return n.progress.Write(n.dir)
}

// archiveBundles moves the bundles (each scenario's folder of evidence) in dir to its subdirectory of earlier runs.
func (n *nightlyRun) archiveBundles(dir string) error {
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	// Beginning a run, here an empty one, is what moves the previous run's bundles away.
	return runner.WithLock(dir, func() error { return beginRun(n.textOutput(), dir, outdir.Run{}) })
}

// runColumn runs a column's scenarios, or resumes them if the column was already started.
func (n *nightlyRun) runColumn(ctx context.Context, o *runner.Options) ([]reports.Proof, error) {
	runs, err := outdir.Runs(o.Out)
	switch {
	case err != nil:
		return nil, err
	case len(runs) > 0 && runs[0].Request != nil: // the empty run of archiveBundles has no request
		return runner.Resume(ctx, o, n.out)
	}
	return runner.Run(ctx, o, n.out)
}

// runStepOnce runs step unless *done is set. On success it sets *done, which must point into n.progress, and saves the
// progress. A step that fails or is interrupted therefore runs again on resume.
func (n *nightlyRun) runStepOnce(ctx context.Context, done *bool, step func() error) error {
	if *done {
		return nil
	}
	if err := step(); err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	*done = true
	return n.progress.Write(n.dir)
}

func (n *nightlyRun) printResumeCommand() {
	command := text.ShellWord(os.Args[0]) + " nightly --resume --out " + text.ShellWord(n.opts.Out)
	if n.opts.Shard != "" {
		command += " --shard " + n.shard.String()
	}
	n.warn("to resume, add RESUME=1 to 'make nightly', or run: " + command)
}
