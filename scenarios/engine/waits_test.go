package engine_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/enginetest"
)

func TestProgressHasAWaitWhileItLasts(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	var shown atomic.Bool
	waits := engine.Do("wait", func(ctx context.Context, r *engine.Run) error {
		return r.Until(ctx, time.Minute, "a leader", func(context.Context) bool { return shown.Load() })
	})
	watch := func(p engine.Progress) {
		if p.WaitsFor == "" {
			return
		}
		shown.Store(true)
		if p.Phase != "wait" || p.WaitsFor != "a leader" || p.LimitSeconds != 60 {
			t.Errorf("the progress is %+v", p)
		}
	}
	enginetest.Execute(t.Context(), t, enginetest.Scenario(engine.StartAll(), waits), &enginetest.Backend{T: t},
		func(set *engine.Settings) { set.Progress = watch })
	if !shown.Load() {
		t.Error("no progress had the wait")
	}
}
