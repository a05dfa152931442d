//go:build long

package main

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/cluster/program"
)

// A lone leader of nats-server stays ready, so that scenario fails.
func TestAResumedRunStaysRed(t *testing.T) {
	program.NeedSimulation(t)
	t.Parallel()
	out := t.TempDir()
	run := func(args string, code int, says string) {
		t.Helper()
		r := executeWithin(t, runBound, ".", binary(t), nil, append(strings.Fields("run "+args), "--out", out)...)
		if r.code != code || !strings.Contains(strings.Join(strings.Fields(r.out+r.err), " "), says) {
			t.Fatalf("%s: exit %d, want %d with %q:\n%s%s", args, r.code, code, says, r.out, r.err)
		}
	}
	run("--resume", exitUsage, "no such run")
	run("lone-node-leader graceful-stop --sut nats-server@v2.15.3 --backend simulation --seed 1 --procs 1 --fail-fast",
		exitFail, " run --resume --out "+out)
	run("--resume --seed 2", exitUsage, `the run has --seed "1"`)
	run("--resume --sut membershipd", exitUsage, "another binary under test")
	run("--resume", exitFail, "1 of 2 scenarios to go")
	run("--resume", exitFail, "0 of 2 scenarios to go")
}
