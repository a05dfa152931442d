package engine_test

import (
	"context"
	"slices"
	"testing"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/enginetest"
)

func TestProofHasTheStopAndWhatWasNotExamined(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	got := execute(t, &enginetest.Backend{T: t}, engine.Do("look", func(_ context.Context, r *engine.Run) error {
		r.NotExamined("The mirror M.")
		r.NotExamined("The mirror M.")
		return engine.ClusterFailed(enginetest.ErrBroken)
	}))
	if want := `The run stopped early at the step "look": ` + onFire + "."; got.Stopped != want {
		t.Errorf("stopped: %q, want %q", got.Stopped, want)
	}
	if !slices.Equal(got.Evidence.NotExamined, []string{"The mirror M."}) {
		t.Errorf("not examined: %q", got.Evidence.NotExamined)
	}
}
