package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/unibus/unibus"
	"github.com/unibus/unibus/cmd/internal/nightly"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/render"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/sut/cluster/program"
)

// This file implements the search of a nightly run (--explore), and the choice of the next baseline. The baseline is
// the last build that passed a whole nightly run; to admit a build is to make it the baseline. The search runs random
// faults in the simulation, and saves each failure as a finding. Its corpus, the runs that later searches start from,
// is carried over from one nightly run to the next. Each shard (one machine's part of the run) searches separately, and
// the report merges the results.

const (
	explorationFolder = "exploration" // in --out, and in the directory of each shard
	seedsPerNight     = 1_000_000     // spaces out the first seeds of nightly runs with consecutive seeds
)

// explore searches for failures that the baseline does not have, starting from the corpus of the previous nightly
// run. Findings are not an error here; mergeExplorations checks them for the report.
func (n *nightlyRun) explore(ctx context.Context, shardDir string, seed uint64) error {
	if n.exploreDuration == 0 {
		return nil
	}
	f := exploreFlags{target: explore.Target{Build: string(engine.DefaultKind)}, against: n.baseline,
		againstSource: n.baselineSource, shard: n.opts.Shard, out: filepath.Join(shardDir, explorationFolder),
		opts: explore.Options{For: n.exploreDuration, Seed: seed * seedsPerNight,
			Workers: min(n.opts.Procs, runtime.GOMAXPROCS(0))}}
	if err := os.MkdirAll(f.out, 0o755); err != nil {
		return err
	}
	notes, err := explore.MergeCorpora([]string{filepath.Join(n.opts.Out, explorationFolder)}, f.out)
	if err != nil {
		return err
	}
	for _, note := range notes {
		n.warn("note: " + note)
	}
	_, _ = fmt.Fprintf(n.textOutput(), "\nexploring for %v against %s\n", n.exploreDuration, n.baseline)
	err = f.explore(ctx, n.textOutput())
	switch {
	case ctx.Err() != nil: // remove the summary, so that an interrupted search cannot admit a build
		return errors.Join(ctx.Err(), os.RemoveAll(filepath.Join(f.out, explore.SummaryFile)))
	case isExploration(f.out): // the search wrote its summary, which mergeExplorations checks
		return nil
	}
	return err
}

// mergeExplorations merges the searches of all shards and checks the result. It returns the version of the build that
// passed the search, or "" if the search failed or did not run. A missing search, or one without an earlier build to
// compare with, is an error only if the policy requires a baseline (requireBaseline).
func (n *nightlyRun) mergeExplorations(shards []string) (version string, _ error) {
	var parts []string
	for _, shard := range shards {
		part := filepath.Join(shard, explorationFolder)
		if _, err := os.Stat(part); err == nil {
			parts = append(parts, part)
		}
	}
	if len(parts) == 0 {
		return "", n.requireBaseline()
	}
	mergedDir := filepath.Join(n.opts.Out, explorationFolder)
	// Check that the shards can be merged before removing the previous corpus.
	s, _, err := explore.Merge(parts)
	if err != nil {
		return "", err
	}
	if err := n.removeExploration(mergedDir); err != nil {
		return "", err
	}
	_, _ = fmt.Fprintf(printable(n.textOutput()), "\nexploration against %s\n", s.Against)
	if err := mergeFindings(printable(n.textOutput()), mergedDir, parts); err != nil {
		return "", err
	}
	if s.Against == s.Build { // the build was compared with itself
		n.warn("NO BASELINE  " + noBaselineWarning)
		return s.Version, n.requireBaseline()
	}
	return s.Version, nil
}

// admit makes the explored version the next baseline in record, provided that the whole run passed, including the
// deploy gate (the release policy of 'chaos gate'), and that the version can be built again from a commit or from the
// source embedded in chaos. It returns a line that describes the decision.
func (n *nightlyRun) admit(record *nightly.History, m render.Matrix, explored string) (string, error) {
	build, gated := n.gatedBuild(m, explored)
	embedded, _ := program.SourceVersion(unibus.Source) // "" on error, which matches no explored version
	stays := "the baseline stays " + record.Baseline() + ": "
	switch {
	case len(m.Night.Problems) > 0:
		return stays + "the nightly run failed", nil
	case explored == "":
		return stays + "the nightly run did not use --explore", nil
	case !gated:
		return stays + "the deploy gate was not applied to " + explored, nil
	case strings.HasSuffix(build.Commit, "-dirty"):
		return stays + explored + " has uncommitted changes", nil
	case build.Commit == "" && embedded != explored:
		return stays + explored + " has no commit, and this chaos was built from other source", nil
	}
	record.Admitted = string(engine.DefaultKind) + "@" + cmp.Or(build.Commit, explored)
	// Keep the source, so that the next run can build the baseline even if git does not have it.
	if embedded == explored {
		err := nightly.SaveSource(filepath.Join(n.opts.Out, nightly.SourceFile), record.Admitted, unibus.Source)
		if err != nil {
			return "", fmt.Errorf("keep the source of the baseline: %w", err)
		}
	}
	return "admitted: the next baseline is " + record.Baseline(), nil
}

// gatedBuild returns the build with the given version, and reports whether the deploy gate was applied to it. The
// report m has a column for each entry of n.plan, with one proof (the verdicts and evidence) for each scenario.
func (n *nightlyRun) gatedBuild(m render.Matrix, version string) (_ reports.Build, gated bool) {
	for i, c := range n.plan {
		proofs := m.Columns[i].Proofs
		if !c.Gate || gateSkipReason(c, platformOf(proofs)) != "" {
			continue
		}
		for _, p := range proofs {
			if p.Evidence.Build.Version == version {
				return p.Evidence.Build, true
			}
		}
	}
	return reports.Build{}, false
}
