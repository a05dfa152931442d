// Package guest is the part of an exploration that runs inside the simulation, on the harness's machine. It
// starts the cluster and the clients, waits while faults are injected, checks that everything recovers, and
// states the claims.
//
// The explorer (package explore) runs outside the simulation. It snapshots the world when the harness reports
// [FaultsPhase], and branches many runs from that snapshot. Whatever differs between those runs therefore
// cannot be an argument of the scenario. The explorer writes it to files on the harness's machine instead, such
// as [StepFile] and [ScriptFile].
//
// The simulation seeds this package's random numbers. Changing the order or number of random calls, or of any
// other operation, changes the run that a stored finding replays.
package guest

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"syscall"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/explore/leak"
	"github.com/unibus/unibus/scenarios/internal/explore/variant"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/internal/plan/replicas"
	"github.com/unibus/unibus/scenarios/internal/run/simulated"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

// This file assembles the scenario: a list of steps for package engine to run, and the claims (properties of the
// recorded history) to check afterwards. A [simulated.Exploration] is the explorer's choice of workloads, topology and
// stage, which is the state of the cluster when the faults begin. A part (workloads.go) is one workload with its
// clients. The read-back reads all stored data at the end, so that it can be compared with what was acknowledged.

const (
	// ScenarioName is the scenario that the harness runs while an explorer injects the faults.
	ScenarioName = "explore"
	// FaultsPhase is the label of the step during which the explorer injects faults.
	FaultsPhase = "random faults"
	// ShortFaultPhase is the length of the fault phase in most clusters.
	ShortFaultPhase = 5 * time.Second
	// LongFaultPhase is a fault phase that outlasts an election, which can take 9 s. Some bugs need that.
	LongFaultPhase = 15 * time.Second
	// One in restartOneIn runs restarts all nodes after the faults.
	restartOneIn = 2
	// After these times an idle file store has dropped its cached messages and its subject indexes,
	// respectively.
	cachesExpire, indexesExpire = 11 * time.Second, 135 * time.Second
	// TrafficDuration is the length of a period of fault-free traffic, in the stages that have one.
	TrafficDuration = 4 * time.Second
	// CompactionDelay is the time after which every nats-server Raft group has taken a snapshot, however short
	// its log.
	CompactionDelay = 2*time.Minute + time.Second
	// maxIdle is the period of the servers' slow timers. A cluster idles for a random part of it, so that
	// faults do not always begin at the same phase of these timers.
	maxIdle = 10 * time.Second
)

// The values of [simulated.Exploration.Stage], which package explore describes.
const (
	StageFirstStart = "first-start" // the nodes are starting for the first time
	StageRunning    = "running"     // the cluster has formed, and the clients have just started
	StageRestarted  = "restarted"   // all nodes have been stopped and started under traffic
	StageLagging    = "lagging"     // one node returns after the others have compacted their logs
)

// Scenario returns the scenario that runs the workloads of x while the explorer injects faults.
func Scenario(x simulated.Exploration) engine.Scenario {
	var parts []workloadPart // set by s.Steps, and read later by s.Claims
	// Their steps collect the evidence for the claims about health reports and about resource leaks.
	health, leaks := &reactions{}, &leak.Check{}
	// Seconds is the expected duration. Unsampled turns off the polls of the health endpoints. PowerFS asks for a file
	// system that can lose unsynced data, because the explorer may cut the power.
	s := engine.Scenario{
		Name: ScenarioName, Family: ScenarioName, Nightly: true, Seconds: 60,
		Doc: "random faults under light traffic, injected by 'chaos explore'",
		Cluster: engine.Cluster{
			PowerFS:        true,
			Replicas:       min(x.Nodes, cluster.DefaultSize),
			Accounts:       []string{workload.SystemAccount},
			ServerSettings: variant.SettingsOf(x.Variant),
		},
		Observe:  engine.Observe{Unsampled: true, DiskFaults: true, RecordsAllFaults: true, Slowed: slowedPhase(x)},
		Needs:    []cluster.Capability{cluster.CapLifecycle},
		Finally:  writeLogins(x, true /* withSystem */),
		Teardown: []engine.Step{leaks.Teardown()},
	}
	topology := variant.LayoutOf(x.Variant, x.Nodes)
	if x.Topology != "" || x.Nodes != 0 {
		s.Topology = topology
	}
	if x.Stage == StageScript {
		if slices.Contains(x.Settings, variant.SecondAccount) {
			s.Cluster.Accounts = append(s.Cluster.Accounts, "PEER") // the name of that second account
		}
		return scripted(s) // a fixed script replaces the workloads
	}
	// The cluster needs its administrators and accounts before Steps learns the kind of build, so assume the default.
	all, _ := makeParts(x, engine.DefaultKind, topology) // s.Steps reports the error
	for _, p := range all {
		for _, l := range p.loads {
			s.Cluster.FirstAdmins = append(s.Cluster.FirstAdmins, l.Admins...)
			s.Cluster.Accounts = append(s.Cluster.Accounts, l.Accounts...)
		}
	}
	s.Steps = func(p *engine.Plan) []engine.Step {
		var err error
		if parts, err = makeParts(x, p.Kind, topology); err != nil {
			return []engine.Step{engine.Do("make the workloads", func(context.Context, *engine.Run) error { return err })}
		}
		var last []engine.Step
		if slices.ContainsFunc(parts, func(p workloadPart) bool { return p.name == load.Health }) {
			last = append(last, health.read())
		}
		return runSteps(parts, x, []engine.Step{leaks.MeasureBaseline()}, last...)
	}
	s.Claims = func(r *engine.Run) []reports.Claim {
		cs := []reports.Claim{engine.NoUnplannedExit(r), engine.ConvergedWithSize(r)}
		for _, p := range parts {
			cs = slices.Concat(cs, p.claims(r), p.recoveryClaims(r))
		}
		return slices.Concat(cs, replicasAgree(r, parts, x), health.claims, leaks.Claims(r))
	}
	return s
}

// ScenarioOfPlan is [Scenario] with the cluster, streams and clients of a plan. Its faults are not used.
func ScenarioOfPlan(p plan.Plan, x simulated.Exploration) engine.Scenario {
	p = WithoutSteps(p)
	s, planPart := p.Scenario(), workloadPart{name: "load"}
	s.Cluster.PowerFS = true
	s.Name = ScenarioName
	s.Observe.Unsampled = true
	s.Observe.DiskFaults = true
	s.Observe.Slowed = slowedPhase(x)
	s.Observe.ConvergeTimeout = 0 // end the run if the cluster does not converge in the default time
	s.Finally = writeLogins(x, HasSystemLogin(p))
	if HasSystemLogin(p) {
		s.Cluster.Accounts = append(s.Cluster.Accounts, workload.SystemAccount)
	}
	s.Steps = func(run *engine.Plan) []engine.Step {
		planPart.clients, planPart.loads = p.Work(run.Kind)
		if p.App != nil {
			return appSteps(p.App.NewRunner(), planPart, x)
		}
		return runSteps([]workloadPart{planPart}, x, nil)
	}
	s.Claims = func(r *engine.Run) []reports.Claim {
		return slices.Concat([]reports.Claim{engine.NoUnplannedExit(r)}, appClaims(p, r), p.DataClaims(r),
			[]reports.Claim{engine.ConvergedWithSize(r)}, planPart.recoveryClaims(r))
	}
	return s
}

// slowedPhase returns the time in which the explorer may pause the nodes' goroutines at locks. Such a pause can outlast
// a client's timeout, and the history does not show it.
func slowedPhase(x simulated.Exploration) check.SlowedPhase {
	if x.Unpaused {
		return check.SlowedPhase{}
	}
	return check.SlowedPhase{Mark: faultsMark, Seconds: x.FaultsFor.Seconds()}
}

// WithoutSteps returns p without its faults and without the limits that the explorer's faults would break.
func WithoutSteps(p plan.Plan) plan.Plan {
	p.Steps = nil
	p.Random = nil
	p.Doc = "" // it describes the steps
	p.Checks.FailedPublishes = nil
	if p.App != nil {
		p.App = forExploration(*p.App)
	}
	p.Topology = p.Layout()
	return p
}

// HasSystemLogin reports whether the harness can log in to the system account.
func HasSystemLogin(p plan.Plan) bool {
	c := p.Config
	switch {
	case c == nil:
		return true
	case c.Token != "":
		return false // a token allows only one login
	}
	// With credentials files, the user must have given one for the system account.
	return c.Credentials == "" || c.Logins[c.System] != ""
}

// runSteps returns the steps of a run: start the clients, wait while faults are injected, wait for recovery, and
// read everything back. first runs before the clients start, and last runs after the read-back.
func runSteps(parts []workloadPart, x simulated.Exploration, first []engine.Step, last ...engine.Step) []engine.Step {
	var clients, observers []workload.Workload
	var beforeFaults, recovery, afterReadBack []engine.Step
	for _, p := range parts {
		partClients, partRecovery, partAfterReadBack := p.steps()
		clients = append(clients, partClients...)
		beforeFaults = append(beforeFaults, p.loads.BeforeFaults()...)
		recovery = append(recovery, partRecovery...)
		afterReadBack = append(afterReadBack, partAfterReadBack...)
		// Observers record a stream's contents. Only plain publishers have them, and those all share one stream.
		if observers == nil {
			observers = p.promises.Clients(nil)
		}
	}
	clients = append(clients, observers...)
	record := recordFaults() // copies the faults that the explorer injected into the history
	startLoad := slices.Concat(first, []engine.Step{engine.StartLoad(clients...)}, beforeFaults)
	// salvage collects evidence if the cluster does not converge. It records the replicas first, because the read-back
	// writes, which can make them equal again. The timeout applies to each workload, and all may time out, so it is
	// divided among them.
	salvage := []engine.Step{record, replicas.Record(),
		engine.ReadBackWithin(plan.ReadBackTimeout / time.Duration(max(1, len(clients))))}
	if x.OneDown {
		recovery = append(withOneDown(parts), recovery...)
	}
	untilHealed := stepsUntilHealed(x, startLoad, record)
	readBack := []engine.Step{
		engine.PauseLoad(),
		replicas.WithFinalSteps(converge(x, "after the faults"), salvage),
		record,
		idleSometimes(),
		replicas.WithFinalSteps(restartSometimes(x, parts), salvage),
		engine.ReadBackWithin(plan.ReadBackTimeout),
	}
	end := converge(x, "at the end") // a node that ended because its clock was wrong may still be catching up
	return slices.Concat(untilHealed, recovery, readBack, afterReadBack, last, []engine.Step{end})
}

// converge returns the step that waits until all replicas agree. It tells [replicas.Converge] whether x has a feature
// with which acks remove messages from a stream.
func converge(x simulated.Exploration, when string) engine.Step {
	return replicas.Converge(when, slices.ContainsFunc(x.Features, func(name string) bool {
		return name == "interest" || name == "workqueue" || name == "consumed_origin"
	}))
}

// stepsUntilHealed returns the steps of x's stage, up to the point where the faults have ended and the clients are
// running. startLoad starts the clients, and record copies the injected faults into the history.
func stepsUntilHealed(x simulated.Exploration, startLoad []engine.Step, record engine.Step) []engine.Step {
	type steps = []engine.Step
	start := steps{engine.StartAll(), engine.Supervise()} // a node whose clock is wrong exits by design
	formed := engine.Converge("first start")
	faultFree := engine.Hold("no fault", TrafficDuration)
	faultSteps := steps{engine.Mark(faultsMark), faultPhase(x.FaultsFor, pauseIfLong), record}
	switch x.Stage {
	case StageFirstStart:
		// The faults come before the cluster has formed. [1:] leaves out the mark.
		return slices.Concat(start, faultSteps[1:], steps{formed}, startLoad, steps{faultFree})
	case StageRestarted:
		return slices.Concat(start, steps{formed}, startLoad,
			steps{faultFree, engine.StopAll(syscall.SIGTERM), engine.StartAll(), engine.WaitHealthy(), faultFree},
			faultSteps)
	case StageLagging:
		return slices.Concat(start, steps{formed}, startLoad,
			steps{engine.Hold("no fault", rand.N(TrafficDuration)), killLast(),
				faultFree, engine.PauseLoad(), engine.Hold("the logs are compacted", CompactionDelay), engine.ResumeLoad(),
				engine.Hold("the logs grow again", rand.N(time.Second)), startLast()}, faultSteps)
	}
	return slices.Concat(start, steps{formed, idle()}, startLoad, faultSteps)
}

// idle returns a step that waits for a random time of up to maxIdle.
func idle() engine.Step { return engine.Hold("idle", rand.N(maxIdle)) }

// withOneDown returns steps that kill one node and require the remaining majority to accept writes, whatever
// the faults have left in its logs.
func withOneDown(parts []workloadPart) []engine.Step {
	repaired := engine.Do("wait for repairs", func(ctx context.Context, r *engine.Run) error {
		if !r.Plan.Server().Promises(cluster.RepairsStore) {
			return nil
		}
		return engine.WaitHealthy().Do(ctx, r) // a node with a torn log needs the answers of all others
	})
	steps := []engine.Step{repaired, killLast()}
	for _, p := range parts {
		if slices.Contains(SteadyWorkloads, p.name) { // it keeps one stream with three replicas
			writes := engine.MoreWrites(p.loads[0].WriteTarget, 1)
			writes.Name += " while one node is down"
			steps = append(steps, engine.Hold("answers in flight arrive", time.Second), p.recordingFailure(writes))
		}
	}
	return append(steps, startLast())
}

func killLast() engine.Step {
	return engine.Do("kill the last node", func(ctx context.Context, r *engine.Run) error {
		return r.StopNode(ctx, variant.LastNode(r.Plan.Topology), syscall.SIGKILL)
	})
}

func startLast() engine.Step {
	return engine.Do("start the last node", func(ctx context.Context, r *engine.Run) error {
		if err := r.StartNode(ctx, variant.LastNode(r.Plan.Topology)); !errors.Is(err, cluster.ErrRunning) {
			return err
		}
		return nil // the supervisor was faster
	})
}

// idleSometimes leaves the cluster idle in some runs until its caches expire, so that later reads come from its
// files.
func idleSometimes() engine.Step {
	return engine.Do("rest, in some runs", func(ctx context.Context, _ *engine.Run) error {
		switch percent := rand.IntN(100); {
		case percent < 3:
			await.Sleep(ctx, indexesExpire)
		case percent < 20:
			await.Sleep(ctx, cachesExpire)
		}
		return ctx.Err()
	})
}

// restartSometimes restarts all nodes in some runs, because some damage shows only after a restart. The nodes
// are killed, are stopped cleanly or, if the server promises to survive it, lose power. The run's seed decides
// which, and which node starts first.
func restartSometimes(x simulated.Exploration, parts []workloadPart) engine.Step {
	return engine.Do("start all nodes once more, in some runs", func(ctx context.Context, r *engine.Run) error {
		if rand.IntN(restartOneIn) > 0 {
			return nil
		}
		ids := cluster.IDs(r.Cluster)
		rand.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
		stop := engine.StopAll(syscall.SIGKILL)
		if rand.IntN(3) == 0 {
			stop = engine.StopAll(syscall.SIGTERM) // the nodes then start from their indexes and snapshots
		}
		syncsEveryWrite := cmp.Or(r.Settings.Sync, "always") == "always"
		survivesPowerFailure := r.Plan.Server().Promises(cluster.SurvivesPowerFailure) && syncsEveryWrite
		if survivesPowerFailure && rand.IntN(2) == 0 {
			stop = cutPower(ids)
		}
		const noPause = 0 // between the starts of two nodes
		steps := []engine.Step{stop, engine.Start(noPause, ids[0])}
		for _, p := range parts {
			for _, l := range p.loads {
				if l.WhileOneNodeUp != nil {
					steps = append(steps, engine.Do(p.name, func(ctx context.Context, _ *engine.Run) error {
						return l.WhileOneNodeUp(ctx, ids[0])
					}))
				}
			}
		}
		for _, s := range append(steps, engine.Start(noPause, ids[1:]...), converge(x, "started once more")) {
			if err := s.Do(ctx, r); err != nil {
				return err
			}
		}
		return nil
	})
}

// cutPower returns a step that cuts the power of the given nodes. It bypasses the injector, so it records the stages
// of the fault for the checkers itself.
func cutPower(ids []cluster.NodeID) engine.Step {
	return engine.Do("cut the power", func(ctx context.Context, r *engine.Run) error {
		f := faults.PowerFailure(cluster.PowerLoss{})(ids...)
		for _, stage := range []history.Stage{history.StageDecided, history.StageInForce, history.StageHealing,
			history.StageHealed} {
			r.Rec.Event(history.Event{Name: f.Name(), Stage: stage, Nodes: cluster.Names(ids),
				Data: map[string]any{history.DataUnprobed: "power-failure"}}.OfFault(faults.Recorded(f)))
		}
		return f.Inject(ctx, r.Cluster)
	})
}
