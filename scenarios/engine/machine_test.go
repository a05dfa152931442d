package engine_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/enginetest"
)

func onRealMachine(set *engine.Settings) { set.Env.Backend = "process" }

func do(f func()) engine.Step {
	return engine.Do("act", func(context.Context, *engine.Run) error {
		f()
		return nil
	})
}

func TestFullDiskRefusesTheCluster(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	engine.FakeDisk(t).Store(true)
	b := &enginetest.Backend{T: t}
	got := enginetest.Execute(t.Context(), t, enginetest.Scenario(engine.StartAll()), b, onRealMachine)
	got.WantInconclusive(t, "the disk is full")
	if len(b.Clusters) > 0 || got.Culprit() != reports.CulpritMachine {
		t.Errorf("%d clusters were created, and the proof says: %s", len(b.Clusters), got.Why)
	}
}

func TestOnlyACrashFailsOnAFullDisk(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	for name, c := range map[string]struct {
		then engine.Step
		want reports.Status
		says string
	}{
		"no exit":  {polled(), reports.StatusInconclusive, "the disk is full"},
		"gives up": {exitN2(1, "[FTL] no space left on device\n"), reports.StatusInconclusive, "the disk is full"},
		"panics":   {exitN2(2, crashOutput), reports.StatusFail, "panic: planted"},
	} {
		t.Run(name, func(t *testing.T) {
			full := engine.FakeDisk(t)
			s := enginetest.Scenario(engine.StartAll(), do(func() { full.Store(true) }), c.then)
			got := enginetest.Execute(t.Context(), t, s, &enginetest.Backend{T: t}, onRealMachine)
			if got.Status != c.want || got.MayRerun() == (c.want == reports.StatusFail) || !strings.Contains(got.Why, c.says) {
				t.Errorf("the status is %s: %s", got.Status, got.Why)
			}
		})
	}
}

func TestAnErrorWithoutAMeasuredCauseCountsAgainstTheBuild(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	engine.FakeDisk(t)
	for _, err := range []error{errors.New("the probe got no answer"), engine.ClusterFailed(context.DeadlineExceeded)} {
		s := enginetest.Scenario(engine.StartAll(), engine.Do("act", func(context.Context, *engine.Run) error { return err }))
		got := enginetest.Execute(t.Context(), t, s, &enginetest.Backend{T: t})
		if got.Culprit() != reports.CulpritBuild || got.MayRerun() {
			t.Errorf("after %q the culprit is %q: %s", err, got.Culprit(), got.Why)
		}
	}
}

func TestOnlyACrashFailsAStoppedJob(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	for name, c := range map[string]struct {
		exit    engine.Step
		accuses bool
	}{
		"stops cleanly": {exitN2(0, ""), false},
		"panics":        {exitN2(2, crashOutput), true},
		"is killed":     {exitN2(137, ""), true},
	} {
		t.Run(name, func(t *testing.T) {
			engine.FakeDisk(t)
			ctx, interrupt := context.WithCancel(t.Context())
			defer interrupt()
			stopJob := engine.Do("stop the job", func(ctx context.Context, r *engine.Run) error {
				defer interrupt()
				return c.exit.Do(ctx, r)
			})
			s := enginetest.Scenario(engine.StartAll(), stopJob)
			got := enginetest.Execute(ctx, t, s, &enginetest.Backend{T: t}, onRealMachine)
			if !got.Evidence.Interrupted || got.Unfinished() == c.accuses {
				t.Errorf("interrupted: %t, culprit: %s: %s", got.Evidence.Interrupted, got.Culprit(), got.Why)
			}
		})
	}
}
