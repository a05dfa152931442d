package backend_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/internal/run/backend"
	"github.com/unibus/unibus/sut/cluster/program"
)

// installGo puts a go command on the PATH that only says its version. Its standard library is empty.
func installGo(t *testing.T, release string) {
	t.Helper()
	dir := t.TempDir()
	script := fmt.Sprintf("#!/bin/sh\necho '{\"GOROOT\": %q, \"GOVERSION\": %q}'", dir, release)
	if err := os.WriteFile(filepath.Join(dir, "go"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
}

func TestUnknownGoStopsOnlyTheSimulation(t *testing.T) {
	t.Setenv("DOCKER_HOST", "unix://"+filepath.Join(t.TempDir(), "none"))
	for release, reason := range map[string]string{
		"go1.99rc1": "is newer", "go1.99-devel_0123abc Fri Jan 1": "is newer", "go1.28.9": "patch the standard library",
	} {
		installGo(t, release)
		b, why, err := backend.Choose(t.Context(), backend.Auto, backend.Simulation())
		if err != nil || b.Name != backend.Processes().Name {
			t.Errorf("%s: without an engine the backend is %q, %v", release, b.Name, err)
		}
		_, _, asked := backend.Choose(t.Context(), backend.Simulation().Name, backend.Processes())
		_, built := program.Server(t.Context(), program.LatestServer, program.Options{GOOS: program.Simulated})
		for _, said := range []string{why, fmt.Sprint(asked), fmt.Sprint(built)} {
			if !strings.Contains(said, reason) || !strings.Contains(said, "GOTOOLCHAIN=go1.") {
				t.Errorf("%s: %q lacks the reason or the remedy", release, said)
			}
		}
	}
}
