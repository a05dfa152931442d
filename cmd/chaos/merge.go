package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/dustin/go-humanize/english"
	"github.com/spf13/cobra"

	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/outdir"
	"github.com/unibus/unibus/scenarios"
	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/scenarios/runner"
)

func mergeCmd() *cobra.Command {
	var out string
	cmd := &cobra.Command{
		Use:   "merge --out DIR SHARD...",
		Short: "Merge the shards of a run or of an exploration into one folder",
		Long: `Verifies every bundle of every shard, copies the bundles into DIR (new or empty), and writes one index.
All bundles must come from the same run, with the same run ID, plan, seed, harness, build and sync
policy. Every planned scenario must have exactly one bundle, or an inconclusive bundle and its rerun.
The shards' journals are merged too, so the gate still sees a failure in a shard that was retried.

For the shards of 'chaos explore', merge adds up the totals, merges the corpus files, and keeps the
smallest finding of each cause.

Exit codes: 0 merged, 1 merged and the exploration has findings, 2 the shards cannot be merged,
3 merged and the exploration is inconclusive, for example because a shard was interrupted.`,
		Example: `  chaos run --seed 7 --run-id nightly-42 --shard 1/3 --out part-1      on one machine each
  chaos merge --out proofs part-1 part-2 part-3
  chaos gate proofs
  chaos merge --out findings shard-1 shard-2                           after 'chaos explore --shard'`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 || out == "" {
				return fmt.Errorf("merge: give --out DIR and the folders of the shards")
			}
			if err := merge(printable(cmd.OutOrStdout()), out, args); err != nil {
				return fmt.Errorf("merge: %w", err)
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&out, "out", "", "folder for the merged run; it must be new or empty")
	return cmd
}

func merge(w io.Writer, out string, shards []string) error {
	if isExploration(shards[0]) {
		return mergeFindings(w, out, shards)
	}
	if err := checkEmpty(out); err != nil {
		return err
	}
	return mergeRun(w, out, shards)
}

// beginRun needs the folder's lock.
func beginRun(w io.Writer, out string, run outdir.Run) error {
	notes, err := run.Begin(out)
	for _, note := range notes {
		_, _ = fmt.Fprintln(printable(w), note)
	}
	return err
}

func mergeRun(w io.Writer, out string, shards []string) error {
	whole, err := outdir.Join(shards, scenarios.SetsSync)
	if err != nil {
		return err
	}
	lock, err := runner.Lock(out)
	if err != nil {
		return err
	}
	defer func() { _ = lock.Close() }() // nothing was written
	run := outdir.Run{Info: whole.Info}
	for _, dir := range whole.Bundles {
		p, _ := bundle.ReadProof(dir) // Join has verified it
		ev := p.Evidence
		run.Plan = run.Plan.Latest(ev.Plan)
		run.Scenarios = append(run.Scenarios, ev.Scenario)
		run.Families = append(run.Families, ev.Family)
	}
	if err := outdir.CollectAttempts(out, shards...); err != nil { // first, so that no kill leaves bundles without it
		return err
	}
	if err := beginRun(w, out, run); err != nil {
		return err
	}
	for _, dir := range whole.Bundles {
		if err := copyBundle(dir, filepath.Join(out, filepath.Base(dir))); err != nil {
			return fmt.Errorf("copy %s: %w", dir, err)
		}
	}
	if err := outdir.WriteIndex(out, whole.Info); err != nil {
		return err
	}
	_, err = fmt.Fprintf(w, "%s: %s from %s; %s\n", out, english.Plural(len(whole.Bundles), "bundle", ""),
		english.Plural(len(shards), "shard", ""),
		filepath.Join(out, outdir.IndexHTML))
	return err
}

// copyBundle leaves no part of a copy that has failed.
func copyBundle(from, to string) error {
	if err := os.Mkdir(to, 0o755); err != nil {
		return err
	}
	if err := os.CopyFS(to, os.DirFS(from)); err != nil {
		return errors.Join(err, os.RemoveAll(to))
	}
	return nil
}

func mergeFindings(w io.Writer, out string, shards []string) error {
	whole, found, err := explore.Merge(shards)
	if err := cmp.Or(err, checkEmpty(out)); err != nil {
		return err
	}
	saved := &findingWriter{dir: out, out: w}
	for _, f := range found {
		if err := saved.save(f); err != nil {
			return err
		}
	}
	notes, err := explore.MergeCorpora(shards, out)
	if err != nil {
		return err
	}
	whole.Notes = append(whole.Notes, notes...)
	saved.addFilesTo(whole)
	return saveSummary(w, out, whole)
}

func checkEmpty(dir string) error {
	found, err := os.ReadDir(dir)
	counts := func(e os.DirEntry) bool {
		return !slices.Contains([]string{runner.LockFile, outdir.RunsFolder, outdir.JournalFile}, e.Name())
	}
	if err == nil && slices.ContainsFunc(found, counts) {
		return fmt.Errorf("%s is not empty", dir)
	}
	return nil
}
