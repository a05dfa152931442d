//go:build long

package explore

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan/planner"
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

func TestPanicIsAFinding(t *testing.T) {
	program.NeedSimulation(t)
	if testing.Short() {
		t.Skip("builds nats-server")
	}
	ctx := t.Context()
	s := must(Prepare(ctx, Target{Build: "nats-server@" + program.LatestServer, Nodes: 1}, nil))(t)
	file := must(program.Module(ctx, "./scenarios/explore/testdata/panics", program.Options{}))(t)
	panics := must(simulation.LoadFile(ctx, file))(t)
	quoted := func(f Failure) bool {
		return f.Name() == engine.ExitsClaim+"-"+check.CodePanicked && strings.Contains(f.Detail, "panic: planted")
	}
	p := must(newPlayer(ctx, s, Start{Seed: 1, Workloads: []string{"core"}, FaultsFor: 3 * second}, Output{}))(t)
	for name, cpu := range map[string]time.Duration{"the node is killed later": 0, "a busy loop follows": time.Hour} {
		t.Run(name, func(t *testing.T) {
			plant := func(w *simulation.World, _ *injector, at Offset, _ func() branchPoint) {
				switch m := w.Machines[0]; at {
				case second:
					server := m.Program
					m.Kill()
					m.Program = panics
					if err := m.Start(); err != nil {
						t.Fatal(err)
					}
					w.RunUntil(timeSlice, func() bool { return !m.Running() })
					m.Program = server
				case 2 * second:
					m.CPUTime += cpu
				}
			}
			kill := []engine.StepSpec{stepOn("n1", "kill", second+second/10, second/10)}
			res := must(p.continueFrom(ctx, p.root, 1, kill, observer{pause: plant}))(t)
			if len(res.Failed) != 1+int(cpu/time.Hour) || !quoted(res.Failed[0]) {
				t.Errorf("the failures are %+v", res.Failed)
			}
		})
	}

	s.job.Build.Path, s.job.Build.Digest = file, "panics"
	if err := s.runner.Add(ctx, s.job.Build); err != nil {
		t.Fatal(err)
	}
	for _, stage := range []string{Running, FirstStart} {
		t.Run("at the start, stage "+stage, func(t *testing.T) {
			var found []Failure
			must(Explore(ctx, s, Options{Runs: 1, Stages: []string{stage}, Verbs: []string{"kill"},
				Workloads: []string{"core"},
				Found:     func(f Finding) error { found = append(found, f.Failure); return nil }}))(t)
			if len(found) == 0 || !quoted(found[0]) {
				t.Errorf("the findings are %+v", found)
			}
		})
	}
}

// membershipd exits if its clock is wrong, its disk fails, or it has the disk of another node.
func TestDocumentedExitsNeedTheirFault(t *testing.T) {
	program.NeedSimulation(t)
	if testing.Short() {
		t.Skip("builds membershipd")
	}
	ctx := t.Context()
	s := must(Prepare(ctx, Target{Build: "membershipd"}, nil))(t)
	p := must(newPlayer(ctx, s, Start{Seed: 1, Workloads: []string{"stream"}, FaultsFor: 5 * second}, Output{}))(t)
	for _, step := range []engine.StepSpec{
		stepWith("n2", "clock-forward", 5*second, planner.Args{Offset: faults.Duration(time.Hour)}),
		stepOn("n2", "fsync-error", 0, 5*second), stepOn("n2", "wrong-disk", 0, 5*second),
	} {
		var h *history.History
		keep := func(w *simulation.World) (err error) {
			_, h, err = evidence(simulated.HarnessOf(w))
			return err
		}
		res := must(p.continueFrom(ctx, p.root, 1, []engine.StepSpec{step}, observer{ended: keep}))(t)
		if len(res.Failed) > 0 || !slices.Contains(res.Claims, engine.ExitsClaim) {
			t.Errorf("%s: of the claims %v these fail: %+v", step.Verb, res.Claims, res.Failed)
		}
		h.Events = slices.DeleteFunc(h.Events, func(e history.Event) bool { return e.Kind == "fault" })
		if got := check.Judge(check.Exits{Membershipd: true}, h); got.Code != check.CodeExited {
			t.Errorf("%s: without the fault the result is %+v", step.Verb, got)
		}
	}
}
