package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/cmd/internal/nightly"
	"github.com/unibus/unibus/scenarios/runner"
)

func TestNightJudgesFailover(t *testing.T) {
	for name, c := range map[string]struct {
		seconds []float64 // before and after
		code    int
		says    string
	}{
		"slower":      {[]float64{4, 8}, exitFail, "verdict: slower"},
		"the same":    {[]float64{4, 4}, exitOK, "verdict: not slower"},
		"cut short":   {[]float64{4}, exitInconclusive, "failover"},
		"no baseline": {nil, exitOK, "NO BASELINE"},
	} {
		var out strings.Builder
		n := &nightlyRun{opts: &runner.Options{}, out: &out,
			plan: []nightly.Column{{Build: "membershipd", FailoverRounds: 8}}}
		shards := []string{t.TempDir(), t.TempDir()}
		for i, seconds := range c.seconds {
			dir := filepath.Join(failoverFolder(shards[1], n.plan[0]), sideFolders[i])
			if err := os.CopyFS(dir, os.DirFS(runs(t, seconds))); err != nil {
				t.Fatal(err)
			}
		}
		if err := worstOf(n.checkFailover(shards)); exitCode(err) != c.code || !strings.Contains(out.String(), c.says) {
			t.Errorf("%s: %v\n%s", name, err, &out)
		}
	}
}

func TestAnUndecidedNightNamesTheKeyOfItsPlan(t *testing.T) {
	dir, oneRound := t.TempDir(), os.DirFS(filepath.Join(runs(t, 4), "round-0"))
	for _, side := range sideFolders {
		if err := os.CopyFS(filepath.Join(dir, side), oneRound); err != nil {
			t.Fatal(err)
		}
	}
	n := &nightlyRun{opts: &runner.Options{}, out: &strings.Builder{}}
	err := n.printFailover(dir)
	if exitCode(err) != exitInconclusive || !strings.Contains(err.Error(), "failover_rounds") {
		t.Errorf("got %v", err)
	}
}
