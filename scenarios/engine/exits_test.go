package engine_test

import (
	"context"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/enginetest"
)

const crashOutput = "panic: planted\n\ngoroutine 7 [running]:\nserver.(*raft).run(0xc0)\n\t/src/raft.go:12 +0x1\n"

// exitN2 lets n2 exit by itself.
func exitN2(code int, output string) engine.Step {
	return engine.Do("n2 exits", func(_ context.Context, r *engine.Run) error {
		r.Node("n2").(*enginetest.Node).Exit(code, output)
		return nil
	})
}

func TestUnplannedExitFails(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	const quoted = `"panic: planted" in server.(*raft).run (raft.go:12)`
	crash, again := exitN2(2, crashOutput), engine.Start(0, "n2")
	for name, c := range map[string]struct {
		steps      []engine.Step
		hangs      bool
		code, says string
	}{
		"at the end": {[]engine.Step{crash}, false, check.CodePanicked, quoted},
		"before a restart": {[]engine.Step{crash, again, engine.StopAll(syscall.SIGKILL), engine.StartAll()}, false,
			check.CodePanicked, quoted},
		"a later step fails": {[]engine.Step{crash, engine.Inject("kill", faults.Kill(), faults.Nodes("n2"))}, false,
			check.CodePanicked, quoted},
		"code 0":   {[]engine.Step{exitN2(0, "")}, false, check.CodeExited, "code 0"},
		"a signal": {[]engine.Step{exitN2(137, "")}, false, check.CodeExited, "signal 9"},
		"another error than announced": {[]engine.Step{engine.ExpectExit("n2", 1, "refused"), exitN2(1, "[FTL] refused\n"),
			again, exitN2(1, "[FTL] no port\n")}, false, check.CodeExited, "[FTL] no port"},
		"hangs at a stop": {[]engine.Step{engine.StopAll(syscall.SIGTERM), engine.Start(0, "n1")}, true, check.CodeHung,
			"n2 ended"},
		"hangs at the last stop": {nil, true, check.CodeHung, "n2 ended"},
	} {
		t.Run(name, func(t *testing.T) {
			got := execute(t, &enginetest.Backend{T: t, Prepare: func(f *enginetest.Cluster) { f.Members[1].Hangs = c.hangs }},
				c.steps...)
			if got.Status != reports.StatusFail || !strings.HasPrefix(got.Why, engine.ExitsClaim+" failed ("+c.code) ||
				!strings.Contains(got.Why, c.says) {
				t.Errorf("the status is %s: %s", got.Status, got.Why)
			}
		})
	}
}

func TestPlannedExitsPass(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	got := execute(t, &enginetest.Backend{T: t}, engine.Inject("kill", faults.Kill(), faults.Nodes("n3")),
		engine.Heal("kill"), engine.ExpectExit("n2", 1, "refused"), exitN2(1, "[FTL] refused\n"),
		engine.StopAll(syscall.SIGTERM), engine.StartAll(), polled())
	c := got.Claims[len(got.Claims)-1]
	if exits, _ := c.Result.Figure("exits"); c.Claim.ID != engine.ExitsClaim || !c.Satisfied || exits != 7 {
		t.Errorf("the last claim is %+v", c)
	}
}

func TestOutsideFaultsLeaveTheClaimToTheCaller(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	s := enginetest.Scenario(engine.StartAll(), exitN2(2, crashOutput), burn())
	s.Observe.OutsideFaults = true
	got := enginetest.Execute(t.Context(), t, s, &enginetest.Backend{T: t})
	got.WantInconclusive(t, onFire)
	if slices.ContainsFunc(got.Claims, func(c reports.ClaimResult) bool { return c.Claim.ID == engine.ExitsClaim }) {
		t.Error("the engine has made the claim")
	}
}
