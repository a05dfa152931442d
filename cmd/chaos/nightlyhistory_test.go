package main

import (
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/unibus/unibus"
	"github.com/unibus/unibus/cmd/internal/nightly"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/render"
	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/scenarios/runner"
	"github.com/unibus/unibus/sut/cluster/program"
)

// withoutHistory changes to a source tree that is no clone.
func withoutHistory(t *testing.T) {
	t.Helper()
	t.Chdir(t.TempDir())
	const policy = "format: unibus-policy/2\nrequire: [node-kill]\n"
	if err := os.CopyFS(".", fstest.MapFS{
		"go.mod":        {Data: []byte("module github.com/unibus/unibus\n")},
		"upgrade.yaml":  {Data: []byte(policy + "require_real_upgrade: true")},
		"baseline.yaml": {Data: []byte(policy + "require_night_baseline: true\nrequire_real_upgrade: false")},
		"plan.yaml":     {Data: []byte("[{build: membershipd}, {build: membershipd@abcdef0}]")},
	}); err != nil {
		t.Fatal(err)
	}
}

func TestANightWithoutHistoryGetsABaseline(t *testing.T) {
	withoutHistory(t)
	var out strings.Builder
	record := nightly.History{Admitted: "membershipd@abcdef0"}
	begin := func() *nightlyRun {
		out.Reset()
		n := &nightlyRun{opts: &runner.Options{Out: "."}, out: &out, exploreDuration: time.Hour, baseline: record.Baseline(),
			plan: []nightly.Column{{Build: "membershipd", Gate: true}}}
		if err := n.chooseBaseline(t.Context(), t.TempDir()); err != nil {
			t.Fatal(err)
		}
		return n
	}
	first := begin()
	if first.baseline != "membershipd" || !strings.HasPrefix(out.String(), "NO BASELINE") {
		t.Fatalf("the first night compares with %s, and says %q", first.baseline, &out)
	}
	version, errVersion := program.SourceVersion(unibus.Source)
	proofs := []reports.Proof{{Evidence: reports.Evidence{Build: reports.Build{Version: version}}}}
	green := render.Matrix{Night: &render.Night{}, Columns: []render.MatrixColumn{{Proofs: proofs}}}
	if _, err := first.admit(&record, green, version); errors.Join(errVersion, err) != nil {
		t.Fatal(errVersion, err)
	}
	if got, err := program.SourceVersion(os.DirFS(begin().baselineSource)); got != version || out.Len() > 0 {
		t.Errorf("the second night compares with %q, and says %q (%v)", got, &out, err)
	}
	record.Admitted = "membershipd@1234567"
	if begin().baselineSource != "" {
		t.Error("the kept source is taken for that of another build")
	}
}

func TestMissingHistoryStopsBeforeAnyBuild(t *testing.T) {
	withoutHistory(t)
	const night = "nightly --backend simulation "
	for args, c := range map[string]struct {
		code int
		says string
	}{
		night:                            {exitInconclusive, "require_real_upgrade"},
		night + "--policy upgrade.yaml":  {exitInconclusive, "require_real_upgrade"},
		night + "--policy baseline.yaml": {exitInconclusive, "require_night_baseline"},
		night + "--policy baseline.yaml --explore 1h": {exitInconclusive, "use a full clone"},
		night + "--plan plan.yaml":                    {exitUsage, "use a full clone"},
		"explore --against membershipd@last-release":  {exitUsage, "use a full clone"},
	} {
		r := inProcess(t, strings.Fields(args)...)
		if r.code != c.code || !strings.Contains(r.out+r.err, c.says) || strings.Contains(r.out, "building") {
			t.Errorf("%s: %+v", args, r)
		}
	}
}

func TestAReportJudgesTheSearchOfItsShards(t *testing.T) {
	for _, c := range []struct {
		against     string
		interrupted bool
		code        int
	}{
		{"membershipd@abcdef0", false, exitOK}, {"membershipd@abcdef0", true, exitInconclusive},
		{"membershipd", false, exitInconclusive},
	} {
		shard := t.TempDir()
		s := explore.Summary{Target: explore.Target{Build: "membershipd"}, Against: c.against,
			Interrupted: c.interrupted, Runs: 3, Shard: 1, Shards: 1}
		if err := s.Write(shard + "/" + explorationFolder); err != nil {
			t.Fatal(err)
		}
		n := nightlyRun{opts: &runner.Options{Out: t.TempDir()}, out: io.Discard}
		n.policy.RequireNightBaseline = true
		if _, err := n.mergeExplorations([]string{shard}); exitCode(err) != c.code {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestANightRefusesHugeFiles(t *testing.T) {
	for file, args := range map[string]string{
		nightly.HistoryFile: "--report", nightly.SourceFile: "--explore 1h --policy baseline.yaml",
		"a.yaml": "--plan a.yaml", "b.yaml": "--policy b.yaml",
	} {
		withoutHistory(t)
		if err := errors.Join(os.WriteFile(file, nil, 0o600), os.Truncate(file, 200<<20)); err != nil {
			t.Fatal(err)
		}
		r := inProcess(t, strings.Fields("nightly --backend simulation --out . "+args)...)
		if r.code != exitUsage || !strings.Contains(r.err, file) || !strings.Contains(r.err, "MiB") {
			t.Errorf("%s: %+v", file, r)
		}
	}
}
