package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/outdir"
)

// ofRun makes a bundle one of a sharded run.
func ofRun(seed uint64, planned []string, changes ...func(*reports.Evidence)) func(*reports.Evidence) {
	return func(ev *reports.Evidence) {
		ev.Plan, ev.Seed = reports.Plan{Run: "r1", Scenarios: planned}, seed
		ev.Harness = reports.Build{Kind: "chaos", Digest: "sha256:" + strings.Repeat("c", 64)}
		for _, change := range changes {
			change(ev)
		}
	}
}

// writeShard writes a shard of a run with bundles of some scenarios.
func writeShard(t *testing.T, dir string, of func(*reports.Evidence), names ...string) string {
	t.Helper()
	for _, n := range names {
		writeBundleOf(t, filepath.Join(dir, n), false, of)
	}
	if err := outdir.WriteIndex(dir, reports.RunInfo{}); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestMerge(t *testing.T) {
	tmp := t.TempDir()
	in := func(name string) string { return filepath.Join(tmp, name) }
	plan := []string{"a", "b", "c"}
	ab, c := writeShard(t, in("ab"), ofRun(7, plan), "a", "b"), writeShard(t, in("c"), ofRun(7, plan), "c")
	stale := func(name string, change func(*reports.Evidence)) []string {
		return []string{ab, writeShard(t, in(name), ofRun(7, plan, change), "c")}
	}
	control := stale("control", func(ev *reports.Evidence) {
		ev.Variant, ev.Build = "nats-server", reports.Build{Kind: "nats-server"}
	})
	whole := in("whole")
	expect(t, exitOK, "3 bundles from 2 shards", "merge", "--out", whole, ab, c)
	expect(t, exitOK, "valid", "verify", whole)
	expect(t, exitOK, "3 bundles from 2 shards", append([]string{"merge", "--out", in("with a control")}, control...)...)
	for name, bad := range map[string]struct {
		shards []string
		says   string
	}{
		"one missing":  {[]string{ab}, "no shard has c"},
		"one twice":    {[]string{ab, c, writeShard(t, in("c2"), ofRun(7, plan), "c")}, "c have c"},
		"not planned":  {[]string{ab, c, writeShard(t, in("d"), ofRun(7, plan), "d")}, "was not planned"},
		"no index":     {[]string{t.TempDir()}, "index.json is missing"},
		"damaged":      {[]string{ab, damaged(t, writeShard(t, in("bad"), ofRun(7, plan), "c"))}, "another digest"},
		"another seed": {stale("seed", func(ev *reports.Evidence) { ev.Seed = 8 }), "its seed is"},
		"another plan": {stale("plan", func(ev *reports.Evidence) { ev.Plan.Scenarios = []string{"c"} }), "its plan is"},
		"another run":  {stale("run", func(ev *reports.Evidence) { ev.Plan.Run = "r0" }), "its run is"},
		"another build": {stale("build", func(ev *reports.Evidence) { ev.Build.Digest = "sha256:old" }),
			"its build under test is"},
		"another harness": {stale("harness", func(ev *reports.Evidence) { ev.Harness.Digest = "sha256:old" }),
			"its harness is"},
		"another sync": {stale("sync", func(ev *reports.Evidence) { ev.Build.Sync = "2m" }), "its sync policy is"},
	} {
		t.Run(name, func(t *testing.T) {
			out := filepath.Join(t.TempDir(), "out")
			expect(t, exitUsage, bad.says, append([]string{"merge", "--out", out}, bad.shards...)...)
			if _, err := os.Stat(out); !os.IsNotExist(err) {
				t.Errorf("something was written: %v", err)
			}
		})
	}
	expect(t, exitUsage, "is not empty", "merge", "--out", whole, ab, c)
}

// TestMergeAcceptsAScenariosOwnSync: a scenario may set another sync policy than the run.
func TestMergeAcceptsAScenariosOwnSync(t *testing.T) {
	const own = "power-failure"
	plan := []string{"node-kill", own}
	tmp := t.TempDir()
	shards := map[string]string{}
	for name, sync := range map[string]string{"node-kill": "2m", own: "always"} {
		shards[name] = writeShard(t, filepath.Join(tmp, "shard-"+name),
			ofRun(7, plan, func(ev *reports.Evidence) { ev.Build.Sync = sync }), name)
	}
	for i, order := range [][]string{{"node-kill", own}, {own, "node-kill"}} {
		expect(t, exitOK, "2 bundles from 2 shards", "merge", "--out", filepath.Join(tmp, fmt.Sprint("whole-", i)),
			shards[order[0]], shards[order[1]])
	}
}

func damaged(t *testing.T, part string) string {
	t.Helper()
	cut(t, filepath.Join(part, "c", bundle.HistoryFile))
	return part
}
