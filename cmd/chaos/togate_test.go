package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/docker"
	"github.com/unibus/unibus/reports/gate"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/knownbugs"
)

// One scenario takes the way of a deploy: the daemon in containers, a kill, the proof, and the gate.
func TestAScenarioOnContainersPassesTheGate(t *testing.T) {
	if testing.Short() {
		t.Skip("runs a cluster")
	}
	if err := docker.Available(t.Context()); err != nil {
		t.Skipf("needs containers: %v", err)
	}
	t.Parallel()
	const scenario = "r1-to-r3"
	chaos := func(code int, says string, args ...string) {
		t.Helper()
		s := executeWithin(t, runBound, ".", binary(t), append(os.Environ(), noQueue), args...)
		if s.code != code || !strings.Contains(s.out, says) {
			t.Fatalf("chaos %v: exit %d, want %d with %q:\n%s%s", args, s.code, code, says, s.out, s.err)
		}
	}
	proofs, policy := t.TempDir(), filepath.Join(t.TempDir(), "policy.yaml")
	rules := "format: " + gate.PolicyFormat + "\nrequire: [" + scenario + "]\nallow_backends: [docker]\n"
	if err := os.WriteFile(policy, []byte(rules), 0o600); err != nil {
		t.Fatal(err)
	}

	chaos(exitOK, "1 pass", "run", scenario, "--backend", "docker", "--seed", "1", "--out", proofs)
	chaos(exitOK, "valid", "verify", proofs)
	daemon, err := program.Resolve(t.Context(), "membershipd", program.Options{GOOS: "linux"})
	if err != nil {
		t.Fatal(err)
	}
	if knownbugs.DaemonLacksFixes(daemon.Embeds) { // as under plain 'go test'
		chaos(exitFail, "lacks fixes", "gate", "--policy", policy, "--build", daemon.Path, proofs)
		return
	}
	chaos(exitOK, "gate pass", "gate", "--policy", policy, "--build", daemon.Path, proofs)
	chaos(exitInconclusive, "The run tested the binary", "gate", "--policy", policy, "--build", binary(t), proofs)
	chaos(exitInconclusive, "require cold-start", "gate", proofs)
}
