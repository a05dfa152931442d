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
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/sut/cluster/program"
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
		againstSource: n.baselineSource, shard: n.opts.Shard, out: filepath.Join(shardDir, explorationFolder),
		opts: explore.Options{For: n.exploreFor, Seed: seed * seedsPerNight,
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
		return "", n.lackOfBaseline()
	}
	whole := filepath.Join(n.opts.Out, explorationFolder)
	s, _, err := explore.Merge(parts) // the last corpus stays if the shards do not fit
	if err != nil {
		return "", err
	}
	if err := n.removeExploration(whole); err != nil {
		return "", err
	}
	_, _ = fmt.Fprintf(printable(n.text()), "\nexploration against %s\n", s.Against)
	if err := mergeFindings(printable(n.text()), whole, parts); err != nil {
		return "", err
	}
	if s.Against == s.Build {
		n.warn("NO BASELINE  " + withoutBaseline)
		return s.Version, n.lackOfBaseline()
	}
	return s.Version, nil
}

// admit moves the baseline to the explored version if the whole night has passed it. It says what it has done.
func (n *night) admit(record *nightly.Nights, m reports.Matrix, explored string) (string, error) {
	build, gated := n.gatedBuild(m, explored)
	contained, _ := program.SourceVersion(unibus.Source) // "" is no explored version
	stays := "the baseline stays " + record.Baseline() + ": "
	switch {
	case len(m.Night.Problems) > 0:
		return stays + "the night is red", nil
	case explored == "":
		return stays + "the night ran without --explore", nil
	case !gated:
		return stays + "the deploy gate was not applied to " + explored, nil
	case strings.HasSuffix(build.Commit, "-dirty"):
		return stays + explored + " has uncommitted changes", nil
	case build.Commit == "" && contained != explored:
		return stays + explored + " has no commit, and this chaos was built from other source", nil
	}
	record.Admitted = string(engine.DefaultKind) + "@" + cmp.Or(build.Commit, explored)
	if contained == explored {
		err := nightly.KeepSource(filepath.Join(n.opts.Out, nightly.SourceFile), record.Admitted, unibus.Source)
		if err != nil {
			return "", fmt.Errorf("keep the source of the baseline: %w", err)
		}
	}
	return "admitted: the next baseline is " + record.Baseline(), nil
}

// gatedBuild returns the build of that version, if the night has applied the deploy gate to it.
func (n *night) gatedBuild(m reports.Matrix, version string) (_ reports.Build, gated bool) {
	for i, c := range n.plan {
		proofs := m.Columns[i].Proofs
		if !c.Gate || withoutGate(c, platformOf(proofs)) != "" {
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
