package explore

import (
	"encoding/json"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/explore/guest"
	"github.com/unibus/unibus/scenarios/internal/plan/planner"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

const nodes = 3

var three = cluster.Single(nodes, 0)

// stepOn returns a step on one node, with the explorer's default parameters.
func stepOn(node cluster.NodeID, verb string, at, duration Offset) engine.StepSpec {
	return engine.StepSpec{Verb: verb, Target: faults.Target{Nodes: []cluster.NodeID{node}},
		Args: planner.BaseArgs(verb).JSON(), At: new(faults.Duration(at)), For: faults.Duration(duration)}
}

// stepWith returns a step on one node that begins at once.
func stepWith(node cluster.NodeID, verb string, duration Offset, args planner.Args) engine.StepSpec {
	step := stepOn(node, verb, 0, duration)
	step.Args = args.JSON()
	return step
}

func isolateFromAll(node cluster.NodeID, duration Offset) engine.StepSpec {
	return stepWith(node, "isolate", duration, planner.Args{Link: planner.AllLinks})
}

func cutLink(from, to cluster.NodeID, duration Offset) engine.StepSpec {
	step := stepOn(from, "cut-links", 0, duration)
	step.Target.Nodes = append(step.Target.Nodes, to)
	return step
}

func injector3(steps ...engine.StepSpec) *injector { return newInjector(three, steps) }

func drawn(size int, seed uint64, opts Options) Run {
	s := Setup{Target: Target{Nodes: size}}
	s.job.Build.Kind = cluster.Membershipd
	run := Run{Start: Start{Seed: 7, Workloads: []string{"key-value"}, Stage: Restarted,
		FaultsFor: Offset(guest.LongFaultPhase)},
		Reseeds: []Reseed{{0, 7}, {Offset(1250 * time.Millisecond), 8}}}
	run.Steps = drawSteps(s.plannerSpace(run.Start, opts), branchPoint{run: run}, seed)
	return run
}

// Whatever is drawn comes back from a file as it was, and its plan can run.
func TestFindingsAreExactAndArePlans(t *testing.T) {
	usual, optional := Verbs()
	for seed := range uint64(30) {
		size := nodes + int(seed%4)
		f := Finding{Format: FindingFormat, Target: Target{Build: "membershipd", Nodes: size}, Hash: "x",
			Failure: Failure{"converged", "not-converged", "why"},
			Run:     drawn(size, seed, Options{Verbs: slices.Concat(usual, optional)})}
		f.FailoverAfter = Offset(time.Second)
		path := t.TempDir() + "/f.json"
		if err := f.Write(path); err != nil {
			t.Fatal(err)
		}
		got, err := ReadFinding(path)
		if err != nil || len(f.Steps) > 0 && !reflect.DeepEqual(got, f) {
			t.Errorf("got %+v, want %+v (%v)", got, f, err)
		}
		if err := must(f.Plan())(t).Check(); err != nil {
			t.Errorf("%s\n%v", strings.Join(f.Lines(), "\n"), err)
		}
	}
}

// A user who names a fault gets that fault and no other.
func TestOnlyTheNamedVerbIsDrawn(t *testing.T) {
	for _, verb := range []string{"kill", "stop", "power-failure", "torn-write", "crash", "pause", "isolate",
		"partition", "cut-links", "reset-connections", "latency", "clock-forward", "clock-back", "disk-full",
		"write-error", "fsync-error", "slow-fsync", "damage", "wipe", "wrong-disk"} {
		run := drawn(nodes, 1, Options{Verbs: []string{verb}})
		if len(run.Steps) == 0 || slices.ContainsFunc(run.Steps, func(s engine.StepSpec) bool { return s.Verb != verb }) {
			t.Errorf("%s: the steps are %q", verb, run.Lines())
		}
	}
}

// The harness gets each step at its time, and a branch does not get it again.
func TestOtherStepsGoToTheHarness(t *testing.T) {
	step := func(verb string, at faults.Duration) engine.StepSpec {
		return engine.StepSpec{Verb: verb, Target: faults.Target{Nodes: []cluster.NodeID{"n1"}}, At: &at, For: 9}
	}
	in := newInjector(three, []engine.StepSpec{step("latency", 0), step("half-open", 3)})
	w := simulation.New(nil, 1, nodes+1, simulation.LAN)
	defer w.Close()
	err := errors.Join(in.apply(w, 1), in.clone(2, []engine.StepSpec{step("restart", 2)}).apply(w, 5))
	var got []string
	for _, file := range w.Machines[nodes].Root.Files("/") {
		var s engine.StepSpec
		err = errors.Join(err, json.Unmarshal(must(w.Machines[nodes].Root.Read(file))(t), &s))
		got = append(got, file, s.Verb)
	}
	want := []string{guest.StepFile(1), "latency", guest.StepFile(2), "restart"}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("the harness has %v, want %v (%v)", got, want, err)
	}
}

// TestTraps holds that a crash hits the right change on the right node, once, and that a copy of an
// injector has traps of its own.
func TestTraps(t *testing.T) {
	crash := planner.BaseArgs("crash")
	crash.File, crash.Write = "meta.sum", 2
	in := injector3(stepWith("n2", "crash", Offset(time.Second), crash))
	w := simulation.New(nil, 1, nodes, simulation.LAN)
	defer w.Close()
	if err := in.apply(w, 0); err != nil {
		t.Fatal(err)
	}
	in.onDisk(1, "/data/S/meta.sum")
	branch := in.clone(0, nil)
	for i, step := range []struct {
		in   *injector
		node int
		path string
		want simulation.Crash
	}{
		{in, 1, "/data/S/meta.sum", simulation.NoCrash}, {in, 2, "/data/S/meta.inf", simulation.NoCrash},
		{in, 2, "/data/S/meta.sum", simulation.CrashProgram}, {in, 2, "/data/S/meta.sum", simulation.NoCrash},
		{branch, 2, "/data/S/meta.sum", simulation.CrashProgram},
	} {
		if got := step.in.onDisk(step.node-1, step.path); got != step.want {
			t.Errorf("step %d: %v, want %v", i, got, step.want)
		}
	}
}

// A long run may compute more than a short one.
func TestBusyLoop(t *testing.T) {
	w := simulation.New(nil, 1, nodes+1, simulation.LAN)
	defer w.Close()
	w.Machines[1].CPUTime = 2 * time.Second
	if w.Run(10 * time.Second); busyLoop(w) == nil {
		t.Error("2 s of 10 s are no busy loop")
	}
	if w.Run(time.Minute); busyLoop(w) != nil {
		t.Errorf("2 s of 70 s: %+v", busyLoop(w))
	}
}

// Clients reach a node in a partition, and none that is isolated.
func TestCutLinks(t *testing.T) {
	for _, c := range []struct {
		step engine.StepSpec
		cut  []bool // the links from n1 to n2, to n3 and to the clients
	}{
		{isolateFromAll("n1", 1), []bool{true, true, true}},
		{stepOn("n1", "isolate", 0, 1), []bool{true, true, false}},
		{cutLink("n1", "n2", 1), []bool{true, false, false}},
	} {
		kind, want := describeStep(c.step), c.cut
		w := simulation.New(nil, 1, nodes+1, simulation.LAN)
		if err := injector3(c.step).apply(w, 0); err != nil {
			t.Fatal(err)
		}
		for i, other := range w.Machines[1:] {
			if out, in := w.Link(w.Machines[0], other).Cut, w.Link(other, w.Machines[0]).Cut; out != want[i] || in != out {
				t.Errorf("%s: the links to machine %d are cut: %v and %v, want %v", kind, i+1, out, in, want[i])
			}
		}
		w.Close()
	}
}

func TestReactions(t *testing.T) {
	const s = Offset(time.Second)
	long := stepOn("n2", "isolate", s, 14*s)
	clockAhead := stepWith("n2", "clock-forward", 14*s, planner.Args{Offset: faults.Duration(s)})
	for name, c := range map[string]struct {
		run  Run
		want int
	}{
		"a long fault":              {Run{Steps: []engine.StepSpec{long}}, 3},
		"another one follows late":  {Run{Steps: []engine.StepSpec{long, stepOn("n1", "kill", 12*s, 0)}}, 3},
		"another one follows soon":  {Run{Steps: []engine.StepSpec{long, stepOn("n1", "kill", 4*s, 0)}}, 0},
		"the cluster forms":         {Run{Start: Start{Stage: FirstStart}, Steps: []engine.StepSpec{long}}, 0},
		"a clock is a little ahead": {Run{Steps: []engine.StepSpec{clockAhead}}, 1},
	} {
		got := c.run.reactions(three)
		if len(got) != c.want {
			t.Errorf("%s: %d reactions, want %d", name, len(got), c.want)
		}
		for _, r := range got {
			if others := r.Check.Want == check.WantAlways200; slices.Contains(r.Check.Nodes, "n2") == others {
				t.Errorf("%s: %v must answer %s", name, r.Check.Nodes, r.Check.Want)
			}
		}
	}
}

func TestImpossibleRunsAreRefused(t *testing.T) {
	seed := []Reseed{{}}
	for what, run := range map[string]Run{
		"unknown stage":         {Reseeds: seed, Start: Start{Stage: "late"}},
		"no seed":               {},
		"a fourth node":         {Reseeds: seed, Steps: []engine.StepSpec{stepOn("n4", "kill", 0, 0)}},
		"unknown fault":         {Reseeds: seed, Steps: []engine.StepSpec{stepOn("n1", "flood", 0, 0)}},
		"a step without a time": {Reseeds: seed, Steps: []engine.StepSpec{{Verb: "kill"}}},
		"unknown workload":      {Reseeds: seed, Start: Start{Workloads: []string{"mqtt"}}},
	} {
		if run.check(three) == nil {
			t.Errorf("%s: the run is accepted", what)
		}
	}
}

func TestLogLinesAreNewOnce(t *testing.T) {
	r := &reached{}
	for _, c := range []struct {
		line string
		want int
	}{
		{"00:00:28.8 RAFT [fjFyEjc1 - _meta_] Catchup of 'BUS > A' took 3.2s on n1", 1},
		{"00:01:02.1 RAFT [44jzkV9D - S-R3F-rcULHn2w] Catchup of 'BUS > kv' took 17µs on n2", 0},
		{"00:01:02.1 RAFT [44jzkV9D - _meta_] Catchup of 'BUS > A' stalled on n2", 1},
	} {
		v := visit{all: r}
		if v.addLine(c.line); v.news != c.want {
			t.Errorf("%s: %d new, want %d", c.line, v.news, c.want)
		}
	}
}

// A link stays cut until the last fault that cuts it has ended.
func TestOverlappingCuts(t *testing.T) {
	in := injector3(isolateFromAll("n1", 1), cutLink("n3", "n1", 2))
	w := simulation.New(nil, 1, nodes, simulation.LAN)
	defer w.Close()
	cut := func(a, b int) bool { return w.Link(w.Machines[a-1], w.Machines[b-1]).Cut }
	for at, want := range [][3]bool{{true, true, false}, {false, true, false}, {}} {
		err := in.apply(w, Offset(at))
		if got := [3]bool{cut(1, 2), cut(1, 3), cut(3, 2)}; err != nil || got != want {
			t.Errorf("at %d the links 1-2, 1-3 and 3-2 are cut: %v, want %v (%v)", at, got, want, err)
		}
	}
}

func TestWipe(t *testing.T) {
	w := simulation.New(nil, 1, nodes, simulation.LAN)
	defer w.Close()
	root := w.Machines[0].Root
	err := errors.Join(root.Write("/data/old", nil), injector3(stepOn("n1", "wipe", 0, 1)).apply(w, 0),
		root.Write("/data/new", nil))
	if got := w.Machines[0].Disk.Files("/"); err != nil || !reflect.DeepEqual(got, []string{"/new"}) {
		t.Errorf("the disk has %v (%v)", got, err)
	}
}

// A reset hits both ways of a node's links, and no others.
func TestReset(t *testing.T) {
	in := injector3(stepOn("n1", "reset-connections", 0, 1))
	w := simulation.New(nil, 1, nodes, simulation.LAN)
	defer w.Close()
	rejects := func(a, b int) bool { return w.Link(w.Machines[a-1], w.Machines[b-1]).Reject }
	for at, want := range [][3]bool{{true, true, false}, {}} {
		err := in.apply(w, Offset(at))
		if got := [3]bool{rejects(1, 2), rejects(3, 1), rejects(2, 3)}; err != nil || got != want {
			t.Errorf("at %d the links 1-2, 3-1 and 2-3 reject: %v, want %v (%v)", at, got, want, err)
		}
	}
}

// A node gets its own disk back, also after a snapshot. What it wrote to the copy is gone.
func TestWrongDisk(t *testing.T) {
	const down = 2 // these machines have no program to start
	in := injector3(stepOn("n1", "kill", 0, down), stepOn("n1", "wrong-disk", 0, 1))
	w := simulation.New(nil, 1, nodes, simulation.LAN)
	write := func(node int, name string) error { return w.Machines[node-1].Root.Write("/data/"+name, nil) }
	has := func(node int, want ...string) {
		t.Helper()
		if got := w.Machines[node-1].Disk.Files("/"); !reflect.DeepEqual(got, want) {
			t.Errorf("n%d has %v, want %v", node, got, want)
		}
	}
	if err := errors.Join(write(1, "first"), write(2, "second"), in.apply(w, 0), write(1, "new")); err != nil {
		t.Fatal(err)
	}
	has(1, "/new", "/second")
	w, err := w.Snapshot().Branch(2)
	if err != nil {
		t.Fatal(err)
	}
	if err := in.apply(w, 1); err != nil {
		t.Fatal(err)
	}
	has(1, "/first")
	has(2, "/second")
}

func TestTearLogs(t *testing.T) {
	m := simulation.New(nil, 1, 1, simulation.LAN).Machines[0]
	torn := map[string]bool{
		"/_js_/a/msgs/9.blk": false, "/_js_/a/msgs/10.blk": true, "/_js_/a/msgs/index.db": false,
		"/_js_/b/msgs/1.blk": true, "/streams/c/msgs/1.blk": false,
	}
	for file := range torn {
		if err := m.Disk.Write(file, []byte("x")); err != nil {
			t.Fatal(err)
		}
	}
	if err := tearLogs(m.Disk); err != nil {
		t.Fatal(err)
	}
	for file, want := range torn {
		b, err := m.Disk.Read(file)
		if err != nil || strings.TrimRight(string(b), "\x00") != "x" || len(b) > 1 != want {
			t.Errorf("%s has %q, %v; want zeros behind its content: %t", file, b, err, want)
		}
	}
}

// A replay has all faults from the beginning. A run that continued from a snapshot got some of them later.
// Both must take steps that are due at the same time in the same order.
func TestBranchAndReplayAgree(t *testing.T) {
	early, late := stepOn("n1", "write-error", 0, 5), stepOn("n1", "kill", 3, 2)
	branch := injector3(early).clone(2, []engine.StepSpec{late})
	if replay := injector3(early, late); !reflect.DeepEqual(branch.changes, replay.changes[1:]) {
		t.Errorf("the branch has the steps %v, its replay %v", branch.changes, replay.changes[1:])
	}
}
