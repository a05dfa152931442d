package runner

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/unibus/unibus/scenarios/internal/run/backend"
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
