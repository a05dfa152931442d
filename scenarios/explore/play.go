package explore

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/explore/guest"
	"github.com/unibus/unibus/scenarios/internal/explore/leak"
	"github.com/unibus/unibus/scenarios/internal/explore/raft"
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

const (
	// timeSlice is how long a world runs between two looks at what is new. Snapshots are taken at its ends
	// only.
	timeSlice = 250 * time.Millisecond
	// maxRun ends a run that does not end, in virtual time after the load began.
	maxRun = 15 * time.Minute

	// A node spins if it has computed for more than cpuBurst and cpuShare of the run. One that works
	// needs about 0.2 %. The run then ends, because each virtual second would take many real ones.
	cpuBurst = time.Second
	cpuShare = 0.05
)

// A branchPoint is a world between two events, with how it came about. Any number of runs can continue
// from it.
type branchPoint struct {
	snapshot *simulation.Snapshot
	at       Offset
	run      Run       // what led here
	injector *injector // what is in force, and how it ends
}

// A player runs one cluster with one load.
type player struct {
	Setup
	out         Output
	root        branchPoint   // the load has just begun
	begin       time.Duration // the same moment, as World.Now
	loadStarted bool          // false if the harness ended before the load began
}

// newPlayer forms the cluster and begins the load. All runs continue from there, and write to out.
func newPlayer(ctx context.Context, s Setup, start Start, out Output) (*player, error) {
	p := &player{Setup: s, out: out}
	p.job.Seed, p.job.Sync, p.job.Topology = start.Seed, s.Sync, s.layout(start)
	p.job.FileSystem, p.job.Build.FailoverAfter = s.FileSystem, s.failoverFlag()
	p.job.Explore = &simulated.Exploration{Workloads: start.Workloads, FaultsFor: time.Duration(start.FaultsFor),
		Stage: start.Stage, Nodes: s.Nodes, Checkup: s.checker != nil, Variant: start.Variant,
		Unpaused: start.LockPauses == "" || start.LockPauses == simulation.Yield}
	w, harness, err := s.runner.World(p.job)
	if err != nil {
		return nil, err
	}
	defer w.Close()
	in := newInjector(p.job.Topology, nil)
	w.Log, in.syncsEveryWrite = out.Log, s.syncsEveryWrite(start)
	p.attachRaftMonitor(w, in, nil)
	begun := false
	output := &simulated.Output{Progress: func(at engine.Progress) {
		begun = begun || at.Label == guest.FaultsPhase
	}}
	harness.OnLine = output.Line
	if err := harness.Start(); err != nil {
		return nil, err
	}
	for !begun && harness.Running() && ctx.Err() == nil && w.Now() < maxRun {
		w.RunUntil(timeSlice, func() bool { return begun || !harness.Running() })
		if err := simulated.CheckLoad(w, p.job); err != nil {
			return nil, err
		}
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if err := output.Check(harness, maxRun); !begun && err != nil {
		return nil, fmt.Errorf("form a cluster with the seed %d: %w", start.Seed, err)
	}
	p.begin, p.loadStarted = w.Now(), begun
	for _, m := range simulated.NodesOf(w) {
		m.PauseAtLocks(simulation.Pauses{Strategy: start.LockPauses}, p.begin+time.Duration(start.FaultsFor))
	}
	p.root = branchPoint{snapshot: w.Snapshot(), run: Run{Start: start}, injector: in}
	return p, nil
}

// An observer looks at a run while it is played. Everything in it may be nil.
type observer struct {
	tactic *tactic                       // adds steps to the run
	line   func(line string)             // a node has written a line
	ended  func(*simulation.World) error // the harness has ended, and its files can be read
	// pause is called at the end of each slice; take makes a snapshot.
	pause func(w *simulation.World, in *injector, at Offset, take func() branchPoint)
}

// continueFrom plays a run from a moment on, with other random events and more steps, and judges
// it.
func (p *player) continueFrom(ctx context.Context, m branchPoint, seed uint64, more []engine.StepSpec, obs observer) (
	Result, error) {
	w, err := m.snapshot.Branch(seed)
	if err != nil {
		return Result{}, err
	}
	run := Run{Start: m.run.Start, Reseeds: append(slices.Clone(m.run.Reseeds), Reseed{m.at, seed}),
		Steps: slices.Concat(m.run.Steps, more), script: m.run.script}
	return p.play(ctx, w, m.injector.clone(m.at, more), run, nil, obs)
}

// vary plays the steps or the script of a run from its start, with other random events.
func (p *player) vary(ctx context.Context, run Run, seed uint64) (Result, error) {
	return p.repeat(ctx, Run{Start: p.root.run.Start, Reseeds: []Reseed{{0, seed}}, Steps: run.Steps, script: run.script},
		observer{})
}

// repeat plays a run exactly as before.
func (p *player) repeat(ctx context.Context, run Run, obs observer) (Result, error) {
	w, err := p.root.snapshot.Branch(run.Reseeds[0].Seed)
	if err != nil {
		return Result{}, err
	}
	return p.play(ctx, w, p.root.injector.clone(0, run.Steps), run, run.Reseeds[1:], obs)
}

// play runs w to its end. It closes w.
func (p *player) play(ctx context.Context, w *simulation.World, in *injector, run Run, reseeds []Reseed,
	obs observer) (Result, error) {
	defer func() { w.Close() }()
	var harness *simulation.Machine
	var end finalSnapshot
	inspect := sync.OnceFunc(func() { inspectRaft(w, in.raft) })
	output := &simulated.Output{Progress: func(at engine.Progress) {
		end.observeProgress(at)
		if at.Phase == leak.TeardownStepName { // it deletes the logs
			inspect()
		}
	}}
	hooks := func() {
		harness = simulated.HarnessOf(w)
		harness.OnLine = output.Line
		p.attachRaftMonitor(w, in, obs.line)
	}
	hooks()
	if err := writeScript(harness, run.script); err != nil {
		return Result{}, err
	}
	now := func() Offset { return Offset(w.Now() - p.begin) }
	if obs.tactic != nil {
		in.raft.OnMoment = func(m raft.Moment) { obs.tactic.observeEvent(m, now()) }
	}
	known := -1 // entries of the journal that the harness was told
	interrupted := func() bool {
		end.captureIfReached(w)
		return !harness.Running() || obs.tactic.hasTriggered()
	}
	for harness.Running() && now() < Offset(maxRun) {
		if err := ctx.Err(); err != nil {
			return Result{}, err
		}
		if len(reseeds) > 0 && now() >= reseeds[0].At {
			next, err := w.Snapshot().Branch(reseeds[0].Seed)
			if err != nil {
				return Result{}, err
			}
			w.Close()
			w, reseeds = next, reseeds[1:]
			hooks()
		}
		if err := in.apply(w, now()); err != nil {
			return Result{}, err
		}
		if now() >= run.FaultsFor && known < len(in.journal) {
			known = len(in.journal)
			if err := in.journal.tell(harness, run, p.job.Topology); err != nil {
				return Result{}, err
			}
		}
		until := now().next(timeSlice)
		for w.RunUntil(time.Duration(in.dueBy(until)-now()), interrupted) && harness.Running() {
			obs.tactic.scheduleTriggered(&run, in, now(), func(node int) bool { return w.Machines[node].Running() })
		}
		if err := simulated.CheckLoad(w, p.job); err != nil {
			return p.cutShort(ctx, w, in, run, Failure{"app-goes-idle", "busy-loop", err.Error() + "."})
		}
		if failed := busyLoop(w); failed != nil {
			return p.cutShort(ctx, w, in, run, failed[0])
		}
		if obs.pause != nil && now()%Offset(timeSlice) == 0 {
			obs.pause(w, in, now(), func() branchPoint { return branchPointAt(w, in, run, now()) })
		}
	}
	res := Result{Run: run, Hash: w.Hash(), Virtual: time.Duration(now()), ofExperiment: p.Experiment != "",
		faultsBeganAt: simulation.Epoch.Add(p.begin)}
	if err := output.Check(harness, maxRun); err != nil {
		return res, err
	}
	if obs.ended != nil {
		if err := obs.ended(w); err != nil {
			return res, err
		}
	}
	inspect()
	err := res.judge(w, p.job)
	if run.script == nil { // the monitor knows nothing of a script's faults
		res.checkRaft(in.raft)
	}
	if run.Corrupts {
		res.keepPanicsAndHangs()
	}
	if err == nil && end.snapshot != nil {
		res.checkCheckupReport(p.runChecker(ctx, end.snapshot))
		err = ctx.Err()
	}
	return res, err
}

// cutShort is the result of a run that ends with a busy loop. Of its claims only that about exits
// can be judged.
func (p *player) cutShort(ctx context.Context, w *simulation.World, in *injector, run Run, f Failure) (Result, error) {
	res := Result{Run: run, Hash: w.Hash(), Virtual: w.Now() - p.begin, ofExperiment: p.Experiment != ""}
	h, err := exitsSoFar(ctx, w, in.journal)
	if err != nil {
		return res, err
	}
	res.build, res.logs = p.job.Build.String(), logsOf(w, h.Start)
	res.failExits(check.Exits{Membershipd: p.job.Build.Kind.Server().Promises(cluster.DocumentsExits)}, h)
	busy := symptom{detail: f.Detail, cause: "a node is in a busy loop"}.with(res.logs.lastErrors(0, nil))
	if isAppClaim(f.Claim) {
		busy.cause, busy.identity = "the application is in a busy loop", Identity{}
	}
	res.fail(f.Claim, f.Code, busy)
	return res, nil
}

// busyLoop returns a failure if a node spins.
func busyLoop(w *simulation.World) []Failure {
	for _, m := range simulated.NodesOf(w) {
		if m.CPUTime > cpuBurst+time.Duration(cpuShare*float64(w.Now())) {
			return []Failure{{"nodes-go-idle", "busy-loop", fmt.Sprintf("%s is in a busy loop: it has computed for %v of %v.",
				m.Name, m.CPUTime.Round(time.Millisecond), w.Now().Round(time.Millisecond))}}
		}
	}
	return nil
}

func branchPointAt(w *simulation.World, in *injector, run Run, at Offset) branchPoint {
	run = Run{Start: run.Start, Reseeds: run.Reseeds, Steps: stepsBetween(run.Steps, 0, at), script: run.script}
	return branchPoint{w.Snapshot(), at, run, in.clone(at, nil)}
}

// next is the end of the slice that o is in.
func (o Offset) next(slice time.Duration) Offset { return (o/Offset(slice) + 1) * Offset(slice) }
