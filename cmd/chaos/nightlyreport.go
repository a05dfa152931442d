package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/dustin/go-humanize/english"

	"github.com/unibus/unibus/cmd/internal/nightly"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/render"
	"github.com/unibus/unibus/reports/text"
	"github.com/unibus/unibus/scenarios"
)

// This file writes the report of a nightly run. The run consists of shards, one for each machine, and its plan has a
// column for each build. Each scenario leaves a bundle (a directory of evidence) with a proof (its verdicts). The
// report merges the shards' bundles column by column, checks each proof against the plan's expectation, and publishes
// the matrix of builds and scenarios. It also updates the record of recent runs, which names the baseline: the build
// that the next run is compared with.

// reportShards implements --report: it writes the report for all shards in OUT/shards.
func (n *nightlyRun) reportShards() error {
	dir := filepath.Join(n.opts.Out, shardsFolder)
	entries, _ := os.ReadDir(dir) // an unreadable directory is reported as having no shards
	var shards []string
	for _, e := range entries {
		if e.IsDir() {
			shards = append(shards, filepath.Join(dir, e.Name()))
		}
	}
	if len(shards) == 0 {
		return fmt.Errorf("%s has no shard: copy the output of 'chaos nightly --shard' from each machine into it", dir)
	}
	return n.report(shards, nil)
}

// report merges the shards, checks all results and publishes the report. problems are the errors found so far. A
// failed run also gets a report, with all the results that exist.
func (n *nightlyRun) report(shards []string, problems []error) error {
	// All clusters are gone, so a signal can end the program at once.
	stopOnSignal()
	var matrix render.Matrix
	var tonight nightly.Night
	for _, c := range n.plan {
		proofs, errs := n.mergeColumn(c, shards)
		problems = slices.Concat(problems, checkColumn(c, proofs), errs)
		// Fill the gaps in the matrix with "not run" placeholders.
		proofs = append(proofs, skippedCells(c, proofs)...)
		matrix.Columns = append(matrix.Columns, render.MatrixColumn{Build: c.Build, Proofs: proofs})
		for _, p := range proofs {
			tonight.Seed = p.Evidence.Seed
			tonight.Outcomes = append(tonight.Outcomes, render.OutcomeOf(c.Build, p))
		}
	}
	explored, err := n.mergeExplorations(shards)
	if err != nil {
		problems = append(problems, fmt.Errorf("exploration: %w", err))
	}
	comparisons, regressions := n.compareColumns(matrix)
	problems = slices.Concat(problems, regressions, n.checkFailover(shards))
	// Column.CheckOutcome returns nil if an outcome is the expected one, which may be a known failure.
	matrix.Night = &render.Night{Problems: []string{}, Beside: comparisons, Expected: func(o render.Outcome) bool {
		return slices.ContainsFunc(n.plan, func(c nightly.Column) bool {
			return c.Build == o.Build && c.CheckOutcome(o) == nil
		})
	}}
	for _, err := range problems {
		matrix.Night.Problems = append(matrix.Night.Problems, err.Error())
	}
	if err := n.publish(matrix, tonight, explored); err != nil {
		return err
	}
	return worstOf(problems)
}

// mergeColumn verifies and merges the shards' bundles for one column. If the plan asks for it, it also applies the
// deploy gate, the policy that decides whether the build may be released.
func (n *nightlyRun) mergeColumn(c nightly.Column, shards []string) (proofs []reports.Proof, errs []error) {
	folder := columnFolder.Replace(c.Build)
	var parts []string
	for _, shard := range shards {
		parts = append(parts, filepath.Join(shard, folder))
	}
	names, _ := c.Scenarios() // Parse has checked them
	for _, name := range names {
		// Find the shard that ran the scenario. An unreadable proof counts as missing below.
		for _, part := range parts {
			if p, err := bundle.ReadProof(filepath.Join(part, name)); err == nil {
				proofs = append(proofs, p)
				break
			}
		}
	}
	platform := platformOf(proofs)
	// Every scenario that the run did not leave out on purpose must have a proof.
	if wanted := len(names) - len(skippedCells(c, proofs)); len(proofs) < wanted {
		errs = append(errs, reports.StatusInconclusive.Errorf("%s: %d of %s missing", c.Build,
			wanted-len(proofs), english.Plural(wanted, "proof is", "proofs are")))
	}
	_, _ = fmt.Fprintf(n.textOutput(), "\n%s: verifying %s\n", c.Build, english.Plural(len(proofs), "bundle", ""))
	mergedDir := filepath.Join(n.opts.Out, folder)
	err := n.archiveBundles(mergedDir) // moves an earlier report's bundles out of the way
	if err == nil {
		err = mergeRun(printable(n.textOutput()), mergedDir, parts)
	}
	if err == nil && c.Gate && gateSkipReason(c, platform) == "" {
		err = runGate(printable(n.textOutput()), gateFlags{policy: c.Policy}, scenarios.Expected, []string{mergedDir})
	}
	if err != nil {
		errs = append(errs, fmt.Errorf("%s: %w", c.Build, err))
	}
	return proofs, errs
}

// publish writes the HTML report and the record of nightly runs, and prints the result. explored is the version that
// passed the random search for failures (--explore), or "".
func (n *nightlyRun) publish(matrix render.Matrix, tonight nightly.Night, explored string) error {
	recordFile := filepath.Join(n.opts.Out, nightly.HistoryFile)
	pageFile := filepath.Join(n.opts.Out, render.MatrixHTML)
	record, err := nightly.ReadHistory(recordFile)
	if err != nil {
		return err
	}
	matrix.Night.Earlier = record.Add(tonight)
	matrix.Command = fmt.Sprintf("chaos nightly --seed %d --backend %s", tonight.Seed, n.opts.Backend)
	if n.planFile != "" {
		matrix.Command += " --plan " + text.ShellWord(n.planFile)
	}
	if n.policyFile != "" {
		matrix.Command += " --policy " + text.ShellWord(n.policyFile)
	}
	// If the run has passed, admit makes the explored version the next baseline. It returns a line for the user.
	admission, err := n.admit(&record, matrix, explored)
	if err != nil {
		return err
	}
	page, err := matrix.HTML()
	if err != nil {
		return err
	}
	if err := errors.Join(os.WriteFile(pageFile, page, 0o644), record.Write(recordFile)); err != nil {
		return fmt.Errorf("write the nightly report: %w", err)
	}
	if n.opts.JSON {
		return json.NewEncoder(n.out).Encode(struct {
			nightly.Night

			Problems []string `json:"problems"`
			Baseline string   `json:"baseline"` // for the next nightly run

			Beside []render.Beside `json:"beside,omitempty"` // comparisons with a reference build
		}{tonight, matrix.Night.Problems, record.Baseline(), matrix.Night.Beside})
	}
	w := printable(n.out)
	drawMatrix(w, matrix)
	for _, table := range matrix.Night.Beside {
		printComparison(w, table)
	}
	_, _ = fmt.Fprintln(w)
	for i, c := range n.plan {
		n.printSkips(c, platformOf(matrix.Columns[i].Proofs))
	}
	for _, problem := range matrix.Night.Problems {
		_, _ = fmt.Fprintln(w, "NOT AS EXPECTED ", problem)
	}
	if len(matrix.Night.Problems) == 0 {
		_, _ = fmt.Fprintf(w, "PASS  all %d results are the expected ones\n", len(tonight.Outcomes))
	}
	_, _ = fmt.Fprintln(w, admission)
	_, err = fmt.Fprintln(w, "HTML report:", pageFile)
	return err
}
