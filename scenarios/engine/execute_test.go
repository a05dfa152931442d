package engine_test

import (
	"context"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/bundle"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/enginetest"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

const onFire = "the disk is on fire" // the text of enginetest.ErrBroken

// burn is a step that fails.
func burn() engine.Step {
	return engine.Do("burn", func(context.Context, *engine.Run) error { return enginetest.ErrBroken })
}

// polled waits until the history has what the claim of enginetest.Scenario needs: a new sign of life from n1.
func polled() engine.Step {
	return engine.Do("wait for a health poll", func(ctx context.Context, r *engine.Run) error {
		since := r.Rec.Now()
		alive := func(x history.Health) bool {
			return x.Node == "n1" && x.Probe == "live" && x.Code == http.StatusOK && x.At > since
		}
		return r.Until(ctx, time.Minute, "a health poll", func(context.Context) (ok bool) {
			r.Rec.Last(func(h *history.History) { ok = slices.ContainsFunc(h.Health, alive) })
			return ok
		})
	})
}

// execute runs these steps after the start of all nodes.
func execute(t *testing.T, b *enginetest.Backend, steps ...engine.Step) enginetest.Result {
	t.Helper()
	t.Setenv("TMPDIR", t.TempDir()) // other runs on this machine have folders there too
	return enginetest.Execute(t.Context(), t, enginetest.Scenario(append([]engine.Step{engine.StartAll()}, steps...)...),
		b)
}

func TestExecute(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	got := execute(t, &enginetest.Backend{T: t}, engine.WaitReady(time.Minute, "n1", "n2", "n3"),
		polled())
	if got.Status != reports.StatusPass || len(got.Evidence.Errors) > 0 {
		t.Errorf("the status is %s: %s %q", got.Status, got.Why, got.Evidence.Errors)
	}
	if want := "chaos run example --seed 7 --sut nats-server@v0.0.0"; got.Evidence.Command != want {
		t.Errorf("the command is %q, want %q", got.Evidence.Command, want)
	}
}

func TestPreparedCluster(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	b := &enginetest.Backend{T: t}
	s := enginetest.Scenario()
	s.Steps = func(*engine.Plan) []engine.Step {
		return []engine.Step{engine.StartAll(), engine.Mark("begin"), engine.Converge("first start"),
			polled()}
	}
	set := enginetest.Settings(t, b)
	p, ok := s.Preparation(set)
	if !ok {
		t.Fatal("a scenario that starts all nodes and converges cannot use a prepared cluster")
	}
	prepared, err := engine.Prepare(t.Context(), p, set)
	if err != nil {
		t.Fatal(err)
	}
	got := enginetest.Execute(t.Context(), t, s, b, func(set *engine.Settings) { set.Prepared = prepared })
	if got.Status != reports.StatusPass || len(b.Clusters) != 1 {
		t.Errorf("the status is %s, %d clusters were created: %s", got.Status, len(b.Clusters), got.Why)
	}
	if _, ok := enginetest.Scenario(engine.Start(0, "n1"), engine.Converge("x")).Preparation(set); ok {
		t.Error("a scenario about the first start uses a prepared cluster")
	}
	s.Cluster.Websocket = true
	if _, ok := s.Preparation(set); ok {
		t.Error("a scenario with websockets uses a prepared cluster, which has no port for them")
	}
}

func TestClusterFailureEndsTheSteps(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	b := &enginetest.Backend{T: t, Prepare: func(c *enginetest.Cluster) { c.Members[1].Ready = false }}
	later := false
	got := execute(t, b, engine.WaitReady(enginetest.Soon, "n1", "n2", "n3"),
		engine.Do("later", func(context.Context, *engine.Run) error {
			later = true
			return nil
		}))
	got.WantInconclusive(t)
	if len(got.Evidence.Errors) > 0 || later {
		t.Errorf("errors of the harness: %q; a later step ran: %t", got.Evidence.Errors, later)
	}
}

func TestHarnessFailures(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	for name, c := range map[string]struct {
		step    engine.Step
		prepare func(*enginetest.Cluster)
		want    string
	}{
		"step": {burn(), nil, "burn: " + onFire},
		"panic": {engine.Do("burn", func(ctx context.Context, r *engine.Run) error { return r.Node("n9").Start(ctx) }), nil,
			"burn: the step panicked: runtime error"},
		"heal": {engine.Heal("nothing"), nil, "heal nothing: no such fault is active"},
		"start": {engine.Mark("m"), func(c *enginetest.Cluster) { c.Members[2].StartErr = enginetest.ErrBroken },
			"start all nodes: start n3: " + onFire},
		"collect": {engine.Mark("m"), func(c *enginetest.Cluster) { c.CollectErr = enginetest.ErrBroken },
			"collect logs: " + onFire},
		"remove": {engine.Mark("m"), func(c *enginetest.Cluster) { c.CloseErr = enginetest.ErrBroken },
			"remove the cluster: " + onFire},
		"kill": {engine.Mark("m"), func(c *enginetest.Cluster) { c.Members[0].KillErr = enginetest.ErrBroken },
			"kill the daemons: send SIGKILL to n1: " + onFire},
	} {
		t.Run(name, func(t *testing.T) {
			execute(t, &enginetest.Backend{T: t, Prepare: c.prepare}, polled(),
				c.step).WantInconclusive(t, c.want)
		})
	}
}

// An interrupted run is inconclusive, whatever the interrupted step returns. It keeps its evidence.
func TestInterrupted(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	for name, do := range map[string]func(ctx context.Context, r *engine.Run, interrupt func()) error{
		"while sleeping": func(ctx context.Context, _ *engine.Run, interrupt func()) error {
			interrupt()
			await.Sleep(ctx, time.Hour)
			return ctx.Err()
		},
		"while waiting for the cluster": func(ctx context.Context, r *engine.Run, interrupt func()) error {
			return r.Until(ctx, time.Hour, "moon", func(context.Context) bool { interrupt(); return false })
		},
		"while converging": func(ctx context.Context, r *engine.Run, interrupt func()) error {
			interrupt()
			return r.Converge(ctx, "never")
		},
		"and reports success": func(_ context.Context, _ *engine.Run, interrupt func()) error {
			interrupt()
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithCancelCause(t.Context())
			defer cancel(nil)
			step := engine.Do("step", func(ctx context.Context, r *engine.Run) error {
				return do(ctx, r, func() { cancel(errors.New("power button")) })
			})
			got := enginetest.Execute(ctx, t, enginetest.Scenario(engine.StartAll(), step), &enginetest.Backend{T: t})
			got.WantInconclusive(t, "power button")
			if errs := got.Evidence.Errors; len(errs) == 0 || errs[0] != "step: interrupted: power button" {
				t.Errorf("the errors %q do not begin with the interrupt and its cause", errs)
			}
			if logs, err := filepath.Glob(filepath.Join(got.Dir, "logs", "*", "daemon.log")); err != nil || len(logs) != 3 {
				t.Errorf("logs: %v (%v), want 3", logs, err)
			}
		})
	}
	t.Run("before the first step", func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		b := &enginetest.Backend{T: t}
		got := enginetest.Execute(ctx, t, enginetest.Scenario(engine.StartAll()), b)
		got.WantInconclusive(t, "create the cluster", "context canceled")
		if errs := got.HarnessErrors(); len(errs) > 0 {
			t.Errorf("the interrupt is blamed on the harness: %q", errs)
		}
		if len(b.Clusters) > 0 {
			t.Error("a cluster was created")
		}
	})
}

func TestFaultIsHealedAfterAFailure(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	got := execute(t, &enginetest.Backend{T: t}, engine.Inject("down", faults.Kill(), faults.Nodes("n2")), burn())
	got.WantInconclusive(t, "burn: "+onFire)
	if len(got.Faults) != 1 || !strings.HasPrefix(got.Faults[0].Name, "down kill") || got.Faults[0].Healed == 0 {
		t.Errorf("the faults of the run: %+v", got.Faults)
	}
}

func TestChosenNodes(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	var chosen map[string][]cluster.NodeID
	got := execute(t, &enginetest.Backend{T: t}, engine.Choose("one", faults.Nodes("n2")),
		engine.Inject("same", faults.Kill(), engine.Chosen("one")),
		engine.Inject("others", faults.Kill(), engine.NotChosen("one")),
		engine.Heal("others"), engine.Heal("same"), engine.Do("look", func(_ context.Context, r *engine.Run) error {
			chosen = r.Chosen
			return nil
		}))
	if !slices.Equal(chosen["same"], []cluster.NodeID{"n2"}) ||
		!slices.Equal(chosen["others"], []cluster.NodeID{"n1", "n3"}) {
		t.Errorf("%v; %s", chosen, got.Why)
	}
	execute(t, &enginetest.Backend{T: t}, engine.Inject("same", faults.Kill(), engine.Chosen("typo"))).
		WantInconclusive(t, `no earlier step chose nodes under the name "typo"`)
}

// probed is a fault that does nothing. Its probe returns what the test wants after the injection,
// and after healing.
type probed struct {
	faults.Fault

	injected, healed func() (faults.Observation, error)
	injects, heals   int
}

func (p *probed) Inject(context.Context, cluster.Cluster) error { p.injects++; return nil }
func (p *probed) Heal(context.Context, cluster.Cluster) error   { p.heals++; return nil }
func (p *probed) InForce(context.Context, cluster.Cluster) (faults.Observation, error) {
	switch {
	case p.heals > 0:
		return p.healed()
	case p.injects > 0:
		return p.injected()
	}
	return faults.Observation{Detail: "absent"}, nil
}

// A probe that fails is the harness's failure. A probe that sees no fault, or still sees one, is
// for the claim to judge.
func TestProbes(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	present := func() (faults.Observation, error) { return faults.Observation{InForce: true, Detail: "present"}, nil }
	absent := func() (faults.Observation, error) { return faults.Observation{Detail: "absent"}, nil }
	broken := func() (faults.Observation, error) { return faults.Observation{}, enginetest.ErrBroken }
	for name, c := range map[string]struct {
		injected, healed func() (faults.Observation, error)
		broken           bool
		code             string // of the claim that fails
	}{
		"in force, then gone":  {present, absent, false, ""},
		"never in force":       {absent, absent, false, check.CodeNotInForce},
		"never gone":           {present, present, false, check.CodeNotHealed},
		"broken when injected": {broken, absent, true, ""},
		"broken when healed":   {present, broken, true, ""},
		"absent, then broken":  {absent, broken, true, ""},
	} {
		t.Run(name, func(t *testing.T) {
			fault := func(ids ...cluster.NodeID) faults.Fault {
				return &probed{Fault: faults.Kill()(ids...), injected: c.injected, healed: c.healed}
			}
			s := enginetest.Scenario(engine.StartAll(), engine.Inject("probed", fault, faults.Nodes("n2")),
				engine.Heal("probed"))
			s.Claims = func(r *engine.Run) []reports.Claim { return []reports.Claim{engine.FaultsInForce(r)} }
			got := enginetest.Execute(t.Context(), t, s, &enginetest.Backend{T: t}, func(set *engine.Settings) {
				set.Limits = faults.Limits{InForce: enginetest.Soon, Healed: enginetest.Soon}
			})
			if c.broken {
				got.WantInconclusive(t, onFire)
				if !slices.ContainsFunc(got.Faults, func(f history.FaultRun) bool { return strings.Contains(f.NotSeen, onFire) }) {
					t.Errorf("the history lacks the broken probe: %+v", got.Faults)
				}
				return
			}
			result := got.Claims[0].Result
			if len(got.Evidence.Errors) > 0 || result.Code != c.code || (result.Verdict == check.Pass) != (c.code == "") {
				t.Errorf("%v %s, want the code %q; errors %q", result.Verdict, result.Code, c.code, got.Evidence.Errors)
			}
		})
	}
}

func TestWorkloadsAreClosed(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	for name, c := range map[string]struct {
		workload  *enginetest.Workload // nil for one that works
		then      []engine.Step
		did, not  []string
		wantError string
	}{
		"stopped": {then: []engine.Step{engine.StopLoad()}, did: []string{"setup", "run", "drain", "close"}},
		"paused, then stopped": {then: []engine.Step{engine.PauseLoad(), engine.ResumeLoad(), engine.StopLoad()},
			did: []string{"drain", "close"}},
		"paused, then read back": {then: []engine.Step{engine.PauseLoad(), engine.ReadBack()},
			did: []string{"drain", "close"}},
		"a step fails": {then: []engine.Step{burn()}, did: []string{"run", "close"}, not: []string{"drain"},
			wantError: "burn: " + onFire},
		"a step fails while paused": {then: []engine.Step{engine.PauseLoad(), burn()}, did: []string{"run", "close"},
			not: []string{"drain"}, wantError: "burn: " + onFire},
		"setup fails": {workload: &enginetest.Workload{SetupErr: enginetest.ErrBroken}, did: []string{"close"},
			not: []string{"run"}, wantError: "set up workload first: " + onFire},
		"run fails": {workload: &enginetest.Workload{RunErr: enginetest.ErrBroken}, then: []engine.Step{engine.StopLoad()},
			did: []string{"close"}, wantError: "run workload first: " + onFire},
		"drain fails": {workload: &enginetest.Workload{DrainErr: enginetest.ErrBroken},
			then: []engine.Step{engine.StopLoad()},
			did:  []string{"drain", "close"}}, // the claims that need the drain are inconclusive
	} {
		t.Run(name, func(t *testing.T) {
			first, second := c.workload, &enginetest.Workload{Label: "second"}
			if first == nil {
				first = &enginetest.Workload{}
			}
			first.Label = "first"
			got := execute(t, &enginetest.Backend{T: t}, append([]engine.Step{engine.StartLoad(first, second)}, c.then...)...)
			if c.wantError != "" {
				got.WantInconclusive(t, c.wantError)
			} else if len(got.Evidence.Errors) > 0 {
				t.Errorf("errors: %q", got.Evidence.Errors)
			}
			for _, call := range c.did {
				if !first.Was(call) {
					t.Errorf("no call of %s", call)
				}
			}
			for _, call := range c.not {
				if first.Was(call) {
					t.Errorf("a call of %s", call)
				}
			}
			if second.Was("setup") && !second.Was("close") {
				t.Error("the second workload was not closed")
			}
		})
	}
}

func TestNotRun(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	s := enginetest.Scenario(engine.StartAll())
	s.Needs = append(s.Needs, cluster.CapNetwork)
	b := &enginetest.Backend{T: t, Missing: cluster.Capabilities{cluster.CapNetwork: "there is no wire"}}
	got := enginetest.Execute(t.Context(), t, s, b)
	if got.Status != reports.StatusNotRun || !strings.Contains(got.Why, "needs network: there is no wire") ||
		len(b.Clusters) > 0 {
		t.Errorf("%s: %s; %d clusters", got.Status, got.Why, len(b.Clusters))
	}
}

func TestExecuteRefusesAFolderWithOtherFiles(t *testing.T) {
	b := &enginetest.Backend{T: t}
	set := enginetest.Settings(t, b)
	if err := os.MkdirAll(filepath.Join(set.OutDir, "example", "thesis"), 0o755); err != nil {
		t.Fatal(err)
	}
	_, _, err := engine.Execute(t.Context(), enginetest.Scenario(engine.StartAll()), set)
	if !errors.Is(err, bundle.ErrNotEmpty) || len(b.Clusters) > 0 {
		t.Errorf("error %v, %d clusters", err, len(b.Clusters))
	}
}

func TestProgressEndsWithTheVerdict(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	var mu sync.Mutex
	var seen []engine.Progress
	got := enginetest.Execute(t.Context(), t, enginetest.Scenario(engine.StartAll()), &enginetest.Backend{T: t},
		func(set *engine.Settings) {
			set.Progress = func(p engine.Progress) {
				mu.Lock()
				defer mu.Unlock()
				seen = append(seen, p)
			}
		})
	phases := map[string]bool{}
	for i, p := range seen {
		phases[p.Phase] = true
		if p.Scenario != "example" || (p.Done != "") != (i == len(seen)-1) {
			t.Errorf("progress %d of %d: %+v", i+1, len(seen), p)
		}
	}
	if last := seen[len(seen)-1]; last.Done != string(got.Status) || last.Why != got.Why {
		t.Errorf("the last progress is %+v, the proof says %s: %s", last, got.Status, got.Why)
	}
	for _, want := range []string{
		"creating the cluster", "start all nodes", "collecting the evidence", "removing the cluster", "judging the evidence",
	} {
		if !phases[want] {
			t.Errorf("no progress for %q: %v", want, phases)
		}
	}
}

func TestApplies(t *testing.T) {
	network := []cluster.Capability{cluster.CapLifecycle, cluster.CapNetwork}
	missing := cluster.Capabilities{cluster.CapNetwork: "there is no wire"}
	for name, c := range map[string]struct {
		s    engine.Scenario
		kind cluster.Kind
		have cluster.Capabilities
		want string
	}{
		"for any kind":  {engine.Scenario{}, cluster.NATSServer, nil, ""},
		"for this kind": {engine.Scenario{Only: cluster.Membershipd}, cluster.Membershipd, nil, ""},
		"for another kind": {engine.Scenario{Only: cluster.Membershipd}, cluster.NATSServer, missing,
			"the scenario tests membershipd, not nats-server"},
		"control has its own": {engine.Scenario{Mode: engine.Mode{NegativeControl: true}, Only: cluster.NATSServer},
			cluster.Membershipd, nil, ""},
		"capabilities": {engine.Scenario{Needs: network}, cluster.Membershipd, nil, ""},
		"a missing capability": {engine.Scenario{Needs: network}, cluster.Membershipd, missing,
			"needs network: there is no wire"},
		"missing for a control": {engine.Scenario{Mode: engine.Mode{NegativeControl: true}, Needs: network},
			cluster.Membershipd, missing, "needs network: there is no wire"},
		"another capability only": {engine.Scenario{Needs: network[:1]}, cluster.Membershipd, missing, ""},
	} {
		if got := c.s.Applies(c.kind, c.have); got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}

// TestRecovery: with a limit of its own, a scenario goes on without a node that does not return.
func TestRecovery(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	later := false
	s := enginetest.Scenario(engine.StartAll(), engine.Converge("first start"),
		engine.Do("stop n2", func(ctx context.Context, r *engine.Run) error {
			return r.StopNode(ctx, "n2", syscall.SIGTERM)
		}),
		engine.Converge("without n2"),
		engine.Do("later", func(context.Context, *engine.Run) error {
			later = true
			return nil
		}))
	s.Observe.ConvergeTimeout = 2 * time.Second // the first start must take less
	got := enginetest.Execute(t.Context(), t, s, &enginetest.Backend{T: t})
	if !later || len(got.Evidence.Errors) > 0 {
		t.Errorf("a later step ran: %t; errors %q", later, got.Evidence.Errors)
	}
}

func TestTeardownFollowsOnlyAllSteps(t *testing.T) {
	for want, last := range map[bool]engine.Step{true: engine.Mark("end"), false: burn()} {
		t.Setenv("TMPDIR", t.TempDir())
		s, done := enginetest.Scenario(engine.StartAll(), last), false
		s.Teardown = []engine.Step{engine.Do("tear down", func(context.Context, *engine.Run) error {
			done = true
			return nil
		})}
		if enginetest.Execute(t.Context(), t, s, &enginetest.Backend{T: t}); done != want {
			t.Errorf("after %q the teardown ran: %t", last.Name, done)
		}
	}
}
