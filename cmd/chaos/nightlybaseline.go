package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"

	"github.com/unibus/unibus/cmd/internal/nightly"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/explore"
)

const (
	explorationFolder = "exploration" // of a night, and of each shard
	seedsPerNight     = 1_000_000
)

// explore searches against the baseline, and goes on from the last night's corpus. The report judges the result.
func (n *night) explore(ctx context.Context, shardDir string, seed uint64) error {
	if n.exploreFor == 0 {
		return nil
	}
	f := exploreFlags{target: explore.Target{Build: string(engine.DefaultKind)}, against: n.baseline,
		shard: n.opts.Shard, out: filepath.Join(shardDir, explorationFolder),
		opts: explore.Options{For: n.exploreFor, Seed: seed * seedsPerNight,
			Workers: min(n.opts.Procs, runtime.GOMAXPROCS(0))}}
	if err := os.MkdirAll(f.out, 0o755); err != nil {
		return err
	}
	corpus, err := os.ReadFile(filepath.Join(n.opts.Out, explorationFolder, explore.CorpusFile))
	if err == nil {
		err = os.WriteFile(filepath.Join(f.out, explore.CorpusFile), corpus, 0o644)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	_, _ = fmt.Fprintf(n.text(), "\nexploring for %v against %s\n", n.exploreFor, n.baseline)
	err = f.explore(ctx, n.text())
	switch {
	case ctx.Err() != nil: // a search that was cut short must admit nothing
		return errors.Join(ctx.Err(), os.RemoveAll(filepath.Join(f.out, explore.SummaryFile)))
	case isExploration(f.out):
		return nil
	}
	return err
}

// joinExploration judges the search of all shards. It returns the version that has passed it, or "".
func (n *night) joinExploration(shards []string) (version string, _ error) {
	var parts []string
	for _, shard := range shards {
		part := filepath.Join(shard, explorationFolder)
		if _, err := os.Stat(part); err == nil {
			parts = append(parts, part)
		}
	}
	if len(parts) == 0 {
		return "", nil
	}
	whole := filepath.Join(n.opts.Out, explorationFolder)
	s, _, err := explore.Merge(parts) // the last corpus stays if the shards do not fit
	if err != nil {
		return "", err
	}
	if err := os.RemoveAll(whole); err != nil {
		return "", err
	}
	_, _ = fmt.Fprintf(printable(n.text()), "\nexploration against %s\n", s.Against)
	if err := mergeFindings(printable(n.text()), whole, parts); err != nil {
		return "", err
	}
	return s.Version, nil
}

// admit moves the baseline to the explored version if the whole night has passed it. It says what it has done.
func (n *night) admit(record *nightly.Nights, m reports.Matrix, explored string) string {
	gated := false
	for i, c := range n.plan {
		proofs := m.Columns[i].Proofs
		gated = gated || c.Gate && withoutGate(c, platformOf(proofs)) == "" &&
			slices.ContainsFunc(proofs, func(p reports.Proof) bool { return p.Evidence.Build.Version == explored })
	}
	stays := "the baseline stays " + record.Baseline() + ": "
	switch {
	case len(m.Night.Problems) > 0:
		return stays + "the night is red"
	case explored == "":
		return stays + "the night ran without --explore"
	case !gated:
		return stays + "the deploy gate was not applied to " + explored
	case !record.Admit(explored):
		return stays + "the version " + explored + " names no unchanged commit"
	}
	return "admitted: the next baseline is " + record.Baseline()
}
