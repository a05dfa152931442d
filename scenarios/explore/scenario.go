// Package explore searches for unknown bugs. It runs random plans of faults on simulated clusters,
// continues from moments at which something new happened, and checks what clients saw. Each run is
// exact: a finding of a few hundred bytes repeats it.
//
//	cluster with a few workloads ── snapshot ──┬── run: random faults ── restart of all nodes ── claims
//	                                           ├── run ── something new ── snapshot ──┬── run
//	cluster with other workloads ── ...        └── ...                                └── ...
//
// The harness runs [Scenario] on a simulated machine. The rest of the package runs outside the
// simulation. It injects the faults that must be exact or may overlap, and hands all other steps to
// the harness.
package explore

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
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/internal/leak"
	"github.com/unibus/unibus/scenarios/internal/load"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/simulated"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

const (
	// ScenarioName is the scenario that the harness runs while an explorer injects the faults.
	ScenarioName = "explore"
	// faultsPhase is the label of the step during which the explorer injects faults.
	faultsPhase = "random faults"
	// Faults go on for shortFaults in most clusters. An election can take 9 s, so some bugs need longFaults.
	shortFaults = 5 * time.Second
	longFaults  = 15 * time.Second
	// restartOneIn is how often all nodes are started once more after the faults, one in so many runs.
	restartOneIn = 2
	// By these times an idle file store has dropped its cached messages, and its indexes of subjects.
	cachesExpire, indexesExpire = 11 * time.Second, 135 * time.Second
	// trafficFor is how long clients work outside the faults, at the stages that need that.
	trafficFor = 4 * time.Second
	// compactedAfter is when every Raft group of nats-server has taken a snapshot, however short its log.
	compactedAfter = 2*time.Minute + time.Second
	// maxIdle is the period of slow timers in the servers. A cluster is idle for a random part of it,
	// or the faults would always meet these timers at the same point.
	maxIdle = 10 * time.Second
	// readWithin is the time to read a workload back. A mirror may wait 40 s for its origin, and a work
	// queue minutes for the removal of jobs.
	readWithin = 2*time.Minute + check.LateRemoval
)

// Stages in the life of a cluster at which the faults begin.
const (
	FirstStart = "first-start" // the nodes have empty disks; the clients come after the faults
	Running    = "running"     // the clients have just begun
	// Restarted is after some traffic and a clean stop, which compacts the Raft logs. A complete log
	// repairs much that goes wrong in a stream's files.
	Restarted = "restarted"
	// Lagging is when a node returns that was down while the others went on and compacted their Raft
	// logs. It must catch up from snapshots.
	Lagging = "lagging"
)

// Stages lists the stages.
func Stages() []string { return []string{FirstStart, Running, Restarted, Lagging} }

// Scenario puts some workloads on a cluster, and waits while faults are injected.
func Scenario(x simulated.Exploration) engine.Scenario {
	var parts []part
	health, leaks := &reactions{}, &leak.Check{}
	s := engine.Scenario{
		Name: ScenarioName, Family: ScenarioName, Nightly: true, Seconds: 60, Unsampled: true, DiskFaults: true,
		Doc:     "random faults under light traffic, injected by 'chaos explore'",
		PowerFS: true,
		Needs:   []cluster.Capability{cluster.CapLifecycle}, Size: x.Nodes, Replicas: min(x.Nodes, cluster.DefaultSize),
		Accounts: []string{workload.SystemAccount}, ServerSettings: settingsOf(x.Variant),
		Finally: leaveLogins(x, true), Teardown: []engine.Step{leaks.Teardown()},
	}
	top := layoutOf(x.Variant, x.Nodes)
	if x.Topology != "" {
		s.Topology, s.Size = top, len(top.Members())
	}
	all, _ := makeParts(x, engine.DefaultKind, top) // the steps report it
	for _, p := range all {
		for _, l := range p.loads {
			s.FirstAdmins, s.Accounts = append(s.FirstAdmins, l.Admins...), append(s.Accounts, l.Accounts...)
		}
	}
	s.Steps = func(p *engine.Plan) []engine.Step {
		var err error
		if parts, err = makeParts(x, p.Kind, top); err != nil {
			return []engine.Step{engine.Do("make the workloads", func(context.Context, *engine.Run) error { return err })}
		}
		if slices.ContainsFunc(parts, func(p part) bool { return p.name == load.Health }) {
			return steps(parts, x, []engine.Step{leaks.Level()}, health.read())
		}
		return steps(parts, x, []engine.Step{leaks.Level()})
	}
	s.Claims = func(r *engine.Run) []reports.Claim {
		cs := []reports.Claim{engine.NoUnplannedExit(r), engine.Converged(r)}
		for _, p := range parts {
			cs = slices.Concat(cs, p.claims(r), p.recovers(r))
		}
		return slices.Concat(cs, replicasAgree(r, parts, x), health.claims, leaks.Claims(r))
	}
	return s
}

// Experiment is the same with a user's cluster, streams, test clients and applications. The faults of
// the file are not used.
func Experiment(f *experiment.File, x simulated.Exploration) engine.Scenario {
	return OfPlan(f.Plan(), x)
}

// OfPlan is [Experiment] for the plan of a file.
func OfPlan(p plan.Plan, x simulated.Exploration) engine.Scenario {
	p = withoutSteps(p)
	s, own := p.Scenario(), part{name: "load"}
	s.PowerFS = true // for the faults that are drawn
	s.Name, s.Unsampled, s.DiskFaults, s.Recovery = ScenarioName, true, true, 0
	s.Finally = leaveLogins(x, hasSystem(p))
	if hasSystem(p) {
		s.Accounts = append(s.Accounts, workload.SystemAccount)
	}
	s.Steps = func(run *engine.Plan) []engine.Step {
		own.clients, own.loads = p.Work(run.Kind)
		if p.App != nil {
			return appSteps(p.App.Guest(), own, x)
		}
		return steps([]part{own}, x, nil)
	}
	s.Claims = func(r *engine.Run) []reports.Claim {
		return slices.Concat([]reports.Claim{engine.NoUnplannedExit(r)}, appClaims(p, r), p.DataClaims(r),
			[]reports.Claim{engine.Converged(r)}, own.recovers(r))
	}
	return s
}

// withoutSteps is what an exploration takes of a plan.
func withoutSteps(p plan.Plan) plan.Plan {
	p.Steps, p.Random, p.Doc, p.Checks.FailedPublishes = nil, nil, "", nil
	if p.App != nil {
		p.App = explored(*p.App)
	}
	p.Topology = p.Layout()
	return p
}

// hasSystem reports whether the harness can log in to the system account.
func hasSystem(p plan.Plan) bool {
	c := p.Config
	return c == nil || c.Token == "" && (c.Credentials == "" || c.Logins[c.System] != "")
}

// steps start the clients, wait while faults are injected, and then until all clients have recovered.
// The steps first come before the clients.
func steps(parts []part, x simulated.Exploration, first []engine.Step, last ...engine.Step) []engine.Step {
	var clients []workload.Workload
	var begin, before, after []engine.Step
	for _, p := range parts {
		c, b, a := p.steps()
		clients, begin = append(clients, c...), append(begin, p.loads.Begin()...)
		before, after = append(before, b...), append(after, a...)
	}
	record, start := recordFaults(), slices.Concat(first, []engine.Step{engine.StartLoad(clients...)}, begin)
	if x.OneDown {
		before = append(withOneDown(parts), before...)
	}
	return slices.Concat(untilHealed(x, start, record), before, []engine.Step{
		engine.PauseLoad(), converge(x, "after the faults"), record, restSometimes(), restartSometimes(x, parts),
		engine.ReadBackWithin(readWithin),
	}, after, last, []engine.Step{
		converge(x, "at the end"), // a node that ended because its clock was wrong may still be catching up
	})
}

// converge is [engine.Converge], with more time if consumers remove generated messages. A replica that
// has missed an ack finds that out at its next periodic check.
func converge(x simulated.Exploration, when string) engine.Step {
	step := engine.Converge(when)
	consumed := []string{"interest", "workqueue", "consumed_origin"}
	if slices.ContainsFunc(x.Features, func(name string) bool { return slices.Contains(consumed, name) }) {
		step.Do = func(ctx context.Context, r *engine.Run) error {
			waiting, cancel := context.WithTimeout(ctx, check.LateRemoval)
			defer cancel()
			observe.WaitConverged(waiting, r.Cluster, observe.Want{Every: 3 * time.Second})
			return r.Converge(ctx, when)
		}
	}
	return step
}

// untilHealed are the steps until the faults are over and the clients work.
func untilHealed(x simulated.Exploration, startLoad []engine.Step, record engine.Step) []engine.Step {
	type steps = []engine.Step
	start := steps{engine.StartAll(), engine.Supervise()} // a node whose clock is wrong exits by design
	formed, work := engine.Converge("first start"), engine.Hold("no fault", trafficFor)
	hit := steps{engine.Mark(faultsMark), takeSteps(x.FaultsFor, pauseIfLong), record}
	switch x.Stage {
	case FirstStart:
		return slices.Concat(start, hit[1:], steps{formed}, startLoad, steps{work})
	case Restarted:
		return slices.Concat(start, steps{formed}, startLoad,
			steps{work, engine.StopAll(syscall.SIGTERM), engine.StartAll(), engine.WaitHealthy(), work}, hit)
	case Lagging:
		return slices.Concat(start, steps{formed}, startLoad, steps{engine.Hold("no fault", rand.N(trafficFor)), killLast(),
			work, engine.PauseLoad(), engine.Hold("the logs are compacted", compactedAfter), engine.ResumeLoad(),
			engine.Hold("the logs grow again", rand.N(time.Second)), startLast()}, hit)
	}
	return slices.Concat(start, steps{formed, idle()}, startLoad, hit)
}

func idle() engine.Step { return engine.Hold("idle", rand.N(maxIdle)) }

// withOneDown demands writes from a majority, whatever the faults have left in its logs.
func withOneDown(parts []part) []engine.Step {
	repaired := engine.Do("wait for repairs", func(ctx context.Context, r *engine.Run) error {
		if !r.Plan.Server().Promises(cluster.RepairsStore) {
			return nil
		}
		return engine.WaitHealthy().Do(ctx, r) // a node with a torn log needs the answers of all others
	})
	steps := []engine.Step{repaired, killLast()}
	for _, p := range parts {
		if slices.Contains(steady, p.name) {
			writes := engine.MoreWrites(p.loads[0].Writes, 1)
			writes.Name += " while one node is down"
			steps = append(steps, engine.Hold("answers in flight arrive", time.Second), p.measured(writes))
		}
	}
	return append(steps, startLast())
}

func killLast() engine.Step {
	return engine.Do("kill the last node", func(ctx context.Context, r *engine.Run) error {
		return r.StopNode(ctx, lastNode(r.Plan.Topology), syscall.SIGKILL)
	})
}

func startLast() engine.Step {
	return engine.Do("start the last node", func(ctx context.Context, r *engine.Run) error {
		if err := r.StartNode(ctx, lastNode(r.Plan.Topology)); !errors.Is(err, cluster.ErrRunning) {
			return err
		}
		return nil // the supervisor was faster
	})
}

// restSometimes leaves the cluster idle in some runs, so that it reads from its files afterwards.
func restSometimes() engine.Step {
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

// restartSometimes ends all nodes and starts them once more: some damage shows only then. A
// server that promises to survive it may lose its power instead. The seed of the run decides all this,
// and which node starts first.
func restartSometimes(x simulated.Exploration, parts []part) engine.Step {
	return engine.Do("start all nodes once more, in some runs", func(ctx context.Context, r *engine.Run) error {
		if rand.IntN(restartOneIn) > 0 {
			return nil
		}
		ids := cluster.IDs(r.Cluster)
		rand.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
		end := engine.StopAll(syscall.SIGKILL)
		if rand.IntN(3) == 0 {
			end = engine.StopAll(syscall.SIGTERM) // the nodes then start from their indexes and snapshots
		}
		if r.Plan.Server().Promises(cluster.SurvivesPowerFailure) && cmp.Or(r.Settings.Sync, "always") == "always" &&
			rand.IntN(2) == 0 {
			end = engine.Do("cut the power", func(ctx context.Context, r *engine.Run) error {
				return faults.PowerFailure(cluster.PowerLoss{})(ids...).Inject(ctx, r.Cluster)
			})
		}
		steps := []engine.Step{end, engine.Start(0, ids[0])}
		for _, p := range parts {
			for _, l := range p.loads {
				if l.Alone != nil {
					steps = append(steps, engine.Do(p.name, func(ctx context.Context, _ *engine.Run) error {
						return l.Alone(ctx, ids[0])
					}))
				}
			}
		}
		for _, s := range append(steps, engine.Start(0, ids[1:]...), converge(x, "started once more")) {
			if err := s.Do(ctx, r); err != nil {
				return err
			}
		}
		return nil
	})
}
