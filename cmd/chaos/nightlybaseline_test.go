package main

import (
	"cmp"
	"io"
	"path/filepath"
	"testing"

	"github.com/unibus/unibus/cmd/internal/nightly"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/render"
	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/scenarios/runner"
)

func TestOnlyAWholeGreenNightMovesTheBaseline(t *testing.T) {
	const clean, other = "0.5.0-dev+0123456789ab", "0.5.0-dev+ba9876543210"
	for name, c := range map[string]struct {
		proved, explored, admitted string
		commit                     string
		inconclusive, lostShards   int
		ungated                    bool
		problems                   []string
	}{
		"green":         {admitted: "membershipd@abcdef0"},
		"red":           {problems: []string{"a claim failed"}},
		"inconclusive":  {inconclusive: 2},
		"lost shard":    {lostShards: 1},
		"no gate":       {ungated: true},
		"uncommitted":   {commit: "abcdef0-dirty"},
		"a release":     {proved: "0.5.0", explored: "0.5.0", admitted: "membershipd@abcdef0"},
		"another build": {proved: other},
	} {
		shard := t.TempDir()
		n := nightlyRun{opts: &runner.Options{Out: t.TempDir()}, out: io.Discard,
			plan: []nightly.Column{{Build: "membershipd", Gate: !c.ungated}}}
		s := explore.Summary{Version: cmp.Or(c.explored, clean), Runs: 3, Inconclusive: c.inconclusive, Shard: 1,
			Shards: 1 + c.lostShards}
		if err := s.Write(filepath.Join(shard, explorationFolder)); err != nil {
			t.Fatal(err)
		}
		explored, searchErr := n.mergeExplorations([]string{shard})
		proof := reports.Proof{Evidence: reports.Evidence{Build: reports.Build{Version: cmp.Or(c.proved, clean),
			Commit: cmp.Or(c.commit, "abcdef0")}}}
		m := render.Matrix{Night: &render.Night{Problems: c.problems},
			Columns: []render.MatrixColumn{{Proofs: []reports.Proof{proof}}}}
		if err := n.publish(m, nightly.Night{}, explored); err != nil {
			t.Fatal(err)
		}
		record, err := nightly.ReadHistory(filepath.Join(n.opts.Out, nightly.HistoryFile))
		if got := record.Baseline(); err != nil || got != cmp.Or(c.admitted, "membershipd@last-release") {
			t.Errorf("%s: the baseline is %s (%v, %v)", name, got, searchErr, err)
		}
	}
}

func TestANightMissesTheGoTestsOnlyOfABuildWithSource(t *testing.T) {
	c := nightly.Column{Build: "membershipd", Only: []string{"regressions"}}
	for excused, has := range [][]string{{"regressions-calls", "regressions-tests"}, {"regressions-calls"}} {
		proof := reports.Proof{Evidence: reports.Evidence{Scenario: has[0], Plan: reports.Plan{Regressions: has}}}
		if cells := skippedCells(c, []reports.Proof{proof}); len(cells) != excused {
			t.Errorf("a build with %v need not run %+v", has, cells)
		}
		proof.Evidence.Plan.LeftOut = map[string]string{"regressions-tests": "other source"}
		if cells := skippedCells(c, []reports.Proof{proof}); len(cells) != 1 {
			t.Errorf("a build of other source with %v need not run %+v", has, cells)
		}
	}
}
