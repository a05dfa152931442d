package runner

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/internal/catalogue/cost"
	"github.com/unibus/unibus/scenarios/internal/run/backend"
	"github.com/unibus/unibus/sut/cluster"
)

func TestWithoutAnEngineTheRunNamesTheWayToTheGate(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	t.Setenv("DOCKER_HOST", "unix://"+filepath.Join(t.TempDir(), "none"))
	if err := backend.Simulation().CheckAvailable(t.Context()); err != nil {
		t.Skip(err)
	}
	for asked, advises := range map[string]bool{backend.Auto: true, backend.Simulation().Name: false} {
		var out strings.Builder
		s := newSession(&Options{Backend: asked}, &out)
		if err := s.chooseBackend(t.Context(), backend.Simulation()); err != nil {
			t.Fatal(err)
		}
		if strings.Contains(out.String(), "BACKEND=process") != advises {
			t.Errorf("--backend %s says: %s", asked, &out)
		}
	}
}

func TestCostMovesToProcessesToCountSyncs(t *testing.T) {
	const why = "containers may not use this user's FUSE mounts"
	noFUSE := cluster.Capabilities{cluster.CapPowerFail: why}
	if got := onlyProcessesCountSyncs(cost.Scenario(), noFUSE, nil); got != why {
		t.Errorf("with FUSE for child processes only: got %q, want %q", got, why)
	}
	unmetered := cost.Scenario()
	unmetered.Mode.MeasuresCost = false
	for name, got := range map[string]string{
		"containers have FUSE":          onlyProcessesCountSyncs(cost.Scenario(), nil, nil),
		"neither backend has FUSE":      onlyProcessesCountSyncs(cost.Scenario(), noFUSE, noFUSE),
		"the scenario counts no syncs":  onlyProcessesCountSyncs(cost.AgedStore(), noFUSE, nil),
		"the scenario measures nothing": onlyProcessesCountSyncs(unmetered, noFUSE, nil),
	} {
		if got != "" {
			t.Errorf("%s, but the scenario moves: %s", name, got)
		}
	}
}
