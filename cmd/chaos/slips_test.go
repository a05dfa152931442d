package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/gate"
)

// gateOn applies a policy with these further rules to one good bundle.
func gateOn(t *testing.T, change func(*reports.Evidence), rules string, flags ...string) (int, string) {
	t.Helper()
	dir, policy := filepath.Join(t.TempDir(), "good"), filepath.Join(t.TempDir(), "policy.yaml")
	writeBundleOf(t, dir, false, change)
	if err := os.WriteFile(policy, []byte("format: "+gate.PolicyFormat+"\nrequire: [good]\n"+rules), 0o600); err != nil {
		t.Fatal(err)
	}
	return command(gateCmd(testClaims), append(flags, "--policy", policy, dir)...)
}

func TestTheLastLineOfTheGateSaysWhatWasNotTested(t *testing.T) {
	code, said := gateOn(t, func(ev *reports.Evidence) { ev.Plan.LeftOut = map[string]string{"tests": "no\nclone"} }, "")
	_, last, _ := strings.Cut(said, "\ngate pass")
	if code != exitOK || strings.Count(last, "\n") != 1 || !strings.Contains(last, "not tested: tests (no clone)") {
		t.Errorf("exit %d:\n%s", code, said)
	}
}
