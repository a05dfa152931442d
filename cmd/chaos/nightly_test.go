//go:build long

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/cluster/program"
)

// TestNights plays two small nights in the simulation. A lone leader of nats-server stays ready.
func TestNights(t *testing.T) {
	program.NeedSimulation(t)
	if testing.Short() {
		t.Skip("runs clusters")
	}
	t.Parallel()
	const (
		build = "- build: nats-server@v2.15.3\n  only: "
		plan  = build + "[lone-node-leader, dataplane-kill]\n"
		known = plan + "  fails: {lone-node-leader: [never-ready-alone]}\n"
	)
	dir := t.TempDir()
	night := func(plan, args string, code int, onPage ...string) (out string) {
		t.Helper()
		file := filepath.Join(dir, "plan.yaml")
		if err := os.WriteFile(file, []byte(plan), 0o600); err != nil {
			t.Fatal(err)
		}
		r := executeWithin(t, runBound, ".", binary(t), nil, append(strings.Fields("nightly --backend simulation "+args),
			"--plan", file, "--out", dir)...)
		if r.code != code {
			t.Fatalf("%s: exit %d, want %d:\n%s%s", args, r.code, code, r.out, r.err)
		}
		page, _ := os.ReadFile(filepath.Join(dir, "matrix.html")) // a shard writes none
		for _, want := range onPage {
			if !strings.Contains(string(page), want) {
				t.Errorf("%s: the page lacks %q", args, want)
			}
		}
		return r.out
	}
	night(known, "--report", exitUsage)
	night(known, "--shard 1/2", exitUsage)
	night(plan, "--seed 1 --shard 1/2", exitFail)
	night(known, "--report", exitUsage, "1 of 2 proofs are missing", "no earlier nightly run")

	more := known + "  also: [threads, disk-full]\n"
	skips := more + "  gate: true\n  skip_on: {" + thisPlatform + ": [threads, disk-full]}\n"
	night(known, "--seed 2 --shard 2/2", exitOK)
	first, _, _ := strings.Cut(night(skips, "--seed 2 --shard 1/2", exitOK), "\n")
	if !strings.Contains(first, "the plan skips threads, disk-full; the deploy gate is not applied") {
		t.Errorf("the night begins with %q", first)
	}
	night(known, "--resume", exitUsage)
	night(known, "--resume --shard 2/2 --seed 3", exitUsage)
	if out := night(known, "--resume --shard 2/2", exitOK); !strings.Contains(out, "0 of 1 scenario to go") {
		t.Errorf("a shard that has ended runs again:\n%s", out)
	}
	if kept, _ := filepath.Glob(filepath.Join(dir, "shards/1-of-2/*/.runs/1/*/proof.json")); len(kept) != 1 {
		t.Errorf("of the first night, %q is kept", kept)
	}
	night(skips, "--report", exitOK, "NOT RUN", "plan skips it on "+thisPlatform, "gate is not applied")
	night(more+"  skip_on: {plan9/*: [threads, disk-full]}\n", "--report", exitInconclusive, "2 of 4 proofs are missing")
	night(known, "--report", exitOK, "FAIL, known", "1 earlier run", ">NEW<",
		"dataplane-kill on nats-server 2.15.3: PASS; was not in the matrix")
	night(plan, "--report", exitFail, "never-ready-alone failed")
	night(known+"  gate: true\n", "--report", exitInconclusive, "gate: inconclusive") // it takes no simulation

	if out := night(build+"[threads]", "", exitInconclusive); !strings.HasPrefix(out, "CANNOT RUN  threads: needs") {
		t.Errorf("the night does not begin with what it lacks:\n%s", out)
	}
}
