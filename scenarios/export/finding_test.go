//go:build long

package export_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/explore"
	"github.com/unibus/unibus/sut/cluster/program"
)

func TestAScriptFailsOnARealServer(t *testing.T) {
	if testing.Short() {
		t.Skip("builds nats-server")
	}
	f, err := explore.ReadFinding("../regress/testdata/scripts/limit-forgotten.json")
	if err != nil {
		t.Fatal(err)
	}
	f.Detail += "`\"\n)" // it must stay text
	server, errServer := program.Resolve(t.Context(), f.Build, program.Options{})
	test, err := f.Test()
	if err := errors.Join(errServer, err, os.MkdirAll("testdata", 0o755)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll("testdata") })
	kill := &test.Plan.Script.Steps[len(test.Plan.Script.Steps)-1].Fault
	for name, c := range map[string]struct {
		verb, want string
		withheld   []string
	}{
		"reproduced":       {"kill", "BUG: Stream S1", nil},
		"not-reproduced":   {"pause", "--- PASS", nil},
		"without-a-fault":  {"disk-full", "--- SKIP", nil},
		"without-a-config": {"kill", "--- SKIP", []string{"the configuration"}},
	} {
		kill.Verb, test.Plan.RedactedParts = c.verb, c.withheld
		dir := filepath.Join("testdata", name) // in this module, which has nats.go
		_, err := test.Write(dir)
		if err := errors.Join(err, os.Remove(filepath.Join(dir, "go.mod"))); err != nil {
			t.Fatal(err)
		}
		run := exec.CommandContext(t.Context(), "go", "test", "-v", "-count=1", "./"+dir)
		run.Env = append(os.Environ(), "CGO_ENABLED=0", "GOFLAGS=-trimpath", "NATS_SERVER="+server.Path)
		if out, _ := run.CombinedOutput(); !strings.Contains(string(out), c.want) {
			t.Errorf("%s: want %q in:\n%s", name, c.want, out)
		}
	}
}
