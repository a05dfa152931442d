//go:build long

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports/outdir"
	"github.com/unibus/unibus/sut/cluster/program"
)

// gateFolder is an output folder for simulated runs of nats-server, on which the scenario lone-node-leader fails.
type gateFolder struct {
	*testing.T

	out, policy string
}

func newGateFolder(t *testing.T, required string) gateFolder {
	program.NeedSimulation(t)
	t.Parallel()
	policy := "format: unibus-policy/2\nallow_backends: [simulation]\nrequire: [" + required + "]\n"
	return gateFolder{t, filepath.Join(t.TempDir(), "proofs"), write(t, policy, t.TempDir(), "policy.yaml")}
}

func (f gateFolder) chaos(code int, says string, args ...string) {
	f.Helper()
	r := executeWithin(f.T, runBound, ".", binary(f.T), nil, args...)
	if r.code != code || !strings.Contains(strings.Join(strings.Fields(r.out+r.err), " "), says) {
		f.Fatalf("%s: exit %d, want %d with %q:\n%s%s", args, r.code, code, says, r.out, r.err)
	}
}

func (f gateFolder) run(code int, says string, args ...string) {
	f.Helper()
	f.chaos(code, says, append([]string{"run", "--out", f.out, "--sut", "nats-server@v2.15.3", "--backend", "simulation"},
		args...)...)
}

func (f gateFolder) complete(code int, says string) {
	f.Helper()
	f.run(code, says, "--for-gate="+f.policy)
}

func (f gateFolder) gate(code int, says string) {
	f.Helper()
	f.chaos(code, says, "gate", "--policy", f.policy, f.out)
}

// wantAttempts checks which scenarios have run in the folder, and how often.
func (f gateFolder) wantAttempts(want ...string) {
	f.Helper()
	attempts, err := outdir.Attempts(f.out)
	var got []string
	for _, a := range attempts {
		got = append(got, a.Scenario)
	}
	if slices.Sort(got); err != nil || !slices.Equal(got, want) {
		f.Fatalf("the attempts are %v (%v), want %v", got, err, want)
	}
}

func TestTheGateAddsOnlyWhatARunLacks(t *testing.T) {
	f := newGateFolder(t, "graceful-stop, dataplane-kill")
	f.run(exitOK, "", "graceful-stop", "--seed", "1")
	f.gate(exitInconclusive, "run --for-gate="+f.policy)
	f.complete(exitOK, "1 of 2 scenarios to go")
	f.gate(exitOK, "2 bundles")
	f.complete(exitOK, "")
	f.wantAttempts("dataplane-kill", "graceful-stop")
}

func TestTheGateDoesNotInheritWeakerSettings(t *testing.T) {
	f := newGateFolder(t, "graceful-stop, dataplane-kill")
	f.run(exitOK, "", "graceful-stop", "--seed", "1", "--sync", "2m")
	f.complete(exitOK, "")
	f.wantAttempts("dataplane-kill", "graceful-stop", "graceful-stop")
}

func TestTheGateRunsAChangedRegressionFile(t *testing.T) {
	f := newGateFolder(t, "own-regressions")
	ours := t.TempDir()
	for _, subject := range []string{"first", "first", "second"} {
		write(t, fmt.Sprintf("streams: [{name: S, subjects: [%s]}]\nscript: [{publish: %[1]s}]\n", subject), ours, "a.yaml")
		f.run(exitOK, "", "--for-gate="+f.policy, "--regressions", ours)
	}
	f.wantAttempts("own-a", "own-a")
}

func TestAFailedRegressionFileBlocksUntilAWholeNewRun(t *testing.T) {
	f := newGateFolder(t, "own-regressions")
	ours := t.TempDir()
	wantSequence := func(file string, seq int) {
		write(t, fmt.Sprintf("cluster: {size: 1}\nstreams: [{name: S, subjects: [s]}]\n"+
			"script: [{publish: s, want: {seq: %d}}]\n", seq), ours, file)
	}
	forGate := []string{"--for-gate=" + f.policy, "--regressions", ours}
	wantSequence("a.yaml", 2)
	f.run(exitFail, "own-a", forGate...)
	f.run(exitFail, "no scenario runs", forGate...)
	wantSequence("a.yaml", 1)
	f.run(exitOK, "", "own-a", "--regressions", ours)
	wantSequence("b.yaml", 1)
	f.run(exitOK, "", forGate...)
	f.wantAttempts("own-a", "own-a", "own-a", "own-b")
}

func TestRerunningOneScenarioDoesNotLetTheGateGoOn(t *testing.T) {
	f := newGateFolder(t, "own-regressions, graceful-stop")
	ours := t.TempDir()
	for _, attempt := range []struct{ seq, code int }{{2, exitFail}, {1, exitOK}} {
		write(t, fmt.Sprintf("cluster: {size: 1}\nstreams: [{name: S, subjects: [s]}]\n"+
			"script: [{publish: s, want: {seq: %d}}]\n", attempt.seq), ours, "a.yaml")
		f.run(attempt.code, "", "own-a", "--regressions", ours)
	}
	f.run(exitUsage, "no scenario runs", "--for-gate="+f.policy, "--regressions", ours)
	f.wantAttempts("own-a", "own-a")
}

func TestARunThatTheGateWouldNotAcceptIsAnError(t *testing.T) {
	f := newGateFolder(t, "no-such-scenario")
	f.complete(exitUsage, "requires an unknown scenario")
	f.run(exitUsage, "the policy allows simulation", "--for-gate="+f.policy, "--backend", "process")
}

func TestTheGateEndsAtTheFirstFailure(t *testing.T) {
	f := newGateFolder(t, "lone-node-leader, graceful-stop, leader-hunt") // the core scenario runs first, and fails
	f.run(exitFail, "The run ended at its first failure", "--for-gate="+f.policy, "--procs", "1")
	if _, err := os.Stat(filepath.Join(f.out, "leader-hunt", "proof.json")); err == nil {
		t.Error("the last scenario has run although the first had failed")
	}
	f.gate(exitFail, "lone-node-leader")
}

func TestTheGateNeverRerunsAFailure(t *testing.T) {
	f := newGateFolder(t, "lone-node-leader")
	f.complete(exitFail, "lone-node-leader")
	f.complete(exitFail, "no scenario runs")
	f.gate(exitFail, "lone-node-leader")

	// A retried CI job has only the journal.
	retried := gateFolder{t, t.TempDir(), f.policy}
	err := os.Rename(filepath.Join(f.out, outdir.JournalFile), filepath.Join(retried.out, outdir.JournalFile))
	if err != nil {
		t.Fatal(err)
	}
	retried.complete(exitFail, "has not passed lone-node-leader")
	retried.wantAttempts("lone-node-leader")
}
