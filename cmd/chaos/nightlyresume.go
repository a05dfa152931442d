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
	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios/runner"
)

// locate finds the folder of the shard.
func (n *night) locate() (err error) {
	n.shard, err = runner.ParseShard(cmp.Or(n.opts.Shard, "1/1"), os.Getenv)
	n.dir = filepath.Join(n.opts.Out, shardsFolder, fmt.Sprintf("%d-of-%d", n.shard.Index, n.shard.Count))
	return err
}

// restore gives the flags the values with which the night began.
func (n *night) restore(flags *pflag.FlagSet) (err error) {
	switch n.progress, err = nightly.ReadProgress(n.dir); {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%s has no night to go on with; start one without --resume, or name its --shard", n.dir)
	case err != nil:
		return err
	case n.progress.Harness != runner.Harness(n.opts.Version).Digest:
		return errors.New("the night began with another chaos; start a new night without --resume")
	}
	for name, given := range n.settings(n.opts.Seed) {
		was := n.progress.Flags[name]
		if flags.Changed(name) && given != was {
			return fmt.Errorf("the night has --%s %q, not %q; leave that out, or start a new night", name, was, given)
		}
		if err := flags.Set(name, was); err != nil {
			return err
		}
	}
	return nil
}

// settings returns the flags that decide what a night does.
func (n *night) settings(seed uint64) map[string]string {
	return map[string]string{"seed": strconv.FormatUint(seed, 10), "backend": n.opts.Backend, "plan": n.planFile,
		"policy": n.policyFile, "explore": n.exploreFor.String()}
}

// begin puts the last night's runs away, so that none can pass for one of this night.
func (n *night) begin(runs []runner.Options) error {
	if n.resume {
		return nil
	}
	if err := n.removeExploration(filepath.Join(n.dir, explorationFolder)); err != nil {
		return err
	}
	if err := os.RemoveAll(filepath.Join(n.dir, nightly.ProgressFile)); err != nil {
		return err
	}
	for _, o := range runs {
		err := n.putAway(o.Out)
		if err == nil && n.opts.Shard == "" { // the folder of all shards is left to their report
			err = n.putAway(filepath.Join(n.opts.Out, filepath.Base(o.Out)))
		}
		if err != nil {
			return err
		}
	}
	n.progress.Harness, n.progress.Flags = runner.Harness(n.opts.Version).Digest, n.settings(runs[0].Seed)
	return n.progress.Write(n.dir)
}

// putAway moves all bundles of a folder to its earlier runs.
func (n *night) putAway(dir string) error {
	if _, err := os.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return runner.WithLock(dir, func() error { return beginRun(n.text(), dir, reports.Run{}) })
}

// runColumn resumes a column that this night has begun.
func (n *night) runColumn(ctx context.Context, o *runner.Options) ([]reports.Proof, error) {
	runs, err := reports.Runs(o.Out)
	switch {
	case err != nil:
		return nil, err
	case len(runs) > 0 && runs[0].Request != nil:
		return runner.Resume(ctx, o, n.out)
	}
	return runner.Run(ctx, o, n.out)
}

// once takes a step of the night, unless it is done. One that ends early begins again.
func (n *night) once(ctx context.Context, done *bool, step func() error) error {
	if *done {
		return nil
	}
	if err := cmp.Or(step(), ctx.Err()); err != nil {
		return err
	}
	*done = true
	return n.progress.Write(n.dir)
}

func (n *night) sayHowToResume() {
	c := text.ShellWord(os.Args[0]) + " nightly --resume --out " + text.ShellWord(n.opts.Out)
	if n.opts.Shard != "" {
		c += " --shard " + n.shard.String()
	}
	n.warn("to go on with the night, add RESUME=1 to 'make nightly', or else: " + c)
}
