// Package explore searches for unknown bugs. It runs random plans of faults on simulated clusters,
// continues from moments at which something new happened, and checks what clients saw. Each run is
// exact: a finding of a few hundred bytes repeats it.
//
//	cluster with a few workloads ── snapshot ──┬── run: random faults ── restart of all nodes ── claims
//	                                           ├── run ── something new ── snapshot ──┬── run
//	cluster with other workloads ── ...        └── ...                                └── ...
//
// The harness runs [Scenario] on a simulated machine. The rest of the package runs outside the
// simulation, and injects the faults.
package explore

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/simulated"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	// ScenarioName is the scenario that the harness runs while an explorer injects the faults.
	ScenarioName = "explore"
	// faultsPhase begins the name of the step during which the explorer injects faults.
	faultsPhase = "random faults"
	// Faults go on for shortFaults in most clusters. An election can take 9 s, so some bugs need longFaults.
	shortFaults = 5 * time.Second
	longFaults  = 15 * time.Second
	// restartOneIn is how often all nodes are started once more after the faults, one in so many runs.
	restartOneIn = 3
	// trafficFor is how long clients work outside the faults, at the stages that need that.
	trafficFor = 4 * time.Second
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
)

// Stages lists the stages.
func Stages() []string { return []string{FirstStart, Running, Restarted} }

// Scenario puts some workloads on a cluster, and waits while faults are injected.
func Scenario(x simulated.Exploration) engine.Scenario {
	var chosen []load
	var admins []string
	for _, l := range selectLoads(cluster.Membershipd, x.Workloads) {
		admins = append(admins, l.admins...)
	}
	return engine.Scenario{
		Name: ScenarioName, Family: ScenarioName, Nightly: true, Seconds: 60, Unsampled: true, DiskFaults: true,
		Doc:   "random faults under light traffic, injected by 'chaos explore'",
		Needs: []cluster.Capability{cluster.CapLifecycle}, Size: x.Nodes, Replicas: x.Nodes, FirstAdmins: admins,
		Steps: func(p *engine.Plan) []engine.Step {
			chosen = selectLoads(p.Kind, x.Workloads)
			return steps(chosen, x)
		},
		Claims: func(r *engine.Run) []reports.Claim {
			cs, replicas := []reports.Claim{engine.NoUnplannedExit(r), engine.Converged(r)}, []string{}
			for _, l := range chosen {
				cs, replicas = append(append(cs, l.claims...), l.recovers()), append(replicas, l.replicas...)
				if l.moreClaims != nil {
					cs = append(cs, l.moreClaims()...)
				}
			}
			if len(replicas) > 0 && x.Nodes != 1 {
				cs = append(cs, engine.ReplicasAgree(replicas...))
			}
			return cs
		},
	}
}

// Experiment is the same with a user's cluster, streams and test clients. The faults of the file are
// not used.
func Experiment(f *experiment.File, x simulated.Exploration) engine.Scenario { return OfPlan(f.Plan(), x) }

// OfPlan is [Experiment] for the plan of a file.
func OfPlan(p plan.Plan, x simulated.Exploration) engine.Scenario {
	p.Steps, p.Random = nil, nil
	s, own := p.Scenario(), load{name: "load"}
	for _, target := range p.ReadBack() {
		own.before = append(own.before, engine.MoreWrites(target, 1))
	}
	s.Name, s.Unsampled, s.DiskFaults, s.Recovery = ScenarioName, true, true, 0
	s.Steps = func(run *engine.Plan) []engine.Step {
		own.clients = p.Clients(run.Kind)
		return steps([]load{own}, x)
	}
	s.Claims = func(r *engine.Run) []reports.Claim {
		return slices.Concat([]reports.Claim{engine.NoUnplannedExit(r)}, p.DataClaims(r),
			[]reports.Claim{engine.Converged(r), own.recovers()})
	}
	return s
}

// steps start the clients, wait while faults are injected, and then until all clients have recovered.
func steps(chosen []load, x simulated.Exploration) []engine.Step {
	var clients []workload.Workload
	var before, after []engine.Step
	for _, l := range chosen {
		var unread error
		for _, c := range l.clients {
			clients = append(clients, readBack{c, &unread})
		}
		if l.writes != "" {
			before = append(before, l.measured(engine.MoreWrites(l.writes, 1)))
		}
		for _, s := range l.before {
			before = append(before, l.measured(s))
		}
		after = append(after, l.measured(engine.Do("read back", func(context.Context, *engine.Run) error {
			return engine.ClusterFailed(unread)
		})))
		after = append(after, l.after...)
	}
	record := recordFaults()
	return slices.Concat(untilHealed(x, engine.StartLoad(clients...), record), before, []engine.Step{
		engine.PauseLoad(), engine.Converge("after the faults"), record, restartSometimes(chosen),
		engine.ReadBackWithin(readWithin),
	}, after, []engine.Step{
		engine.Converge("at the end"), // a node that ended because its clock was wrong may still be catching up
	})
}

// untilHealed are the steps until the faults are over and the clients work.
func untilHealed(x simulated.Exploration, startLoad, record engine.Step) []engine.Step {
	steps := []engine.Step{engine.StartAll(), engine.Supervise()} // a node whose clock is wrong exits by design
	formed, hold := engine.Converge("first start"), engine.Hold(faultsPhase, x.FaultsFor)
	work := engine.Hold("no fault", trafficFor)
	switch x.Stage {
	case FirstStart:
		return append(steps, hold, record, formed, startLoad, work)
	case Restarted:
		return append(steps, formed, startLoad, work, engine.StopAll(syscall.SIGTERM), engine.StartAll(),
			engine.WaitHealthy(), work, engine.Mark(faultsMark), hold, record)
	}
	return append(steps, formed, engine.Hold("idle", rand.N(maxIdle)), startLoad, engine.Mark(faultsMark), hold, record)
}

// readBack keeps why a workload could not read its data back.
type readBack struct {
	workload.Workload
	err *error
}

func (w readBack) Drain(ctx context.Context, e *workload.Env) error {
	err := w.Workload.Drain(ctx, e)
	*w.err = errors.Join(*w.err, err)
	return err
}

// measured records whether the cluster does what a step waits for. The run goes on either way.
func (l load) measured(s engine.Step) engine.Step {
	return engine.Do(s.Name, func(ctx context.Context, r *engine.Run) error {
		err, why := s.Do(ctx, r), ""
		if errors.Is(err, engine.ErrClusterFailed) {
			why = strings.TrimPrefix(err.Error(), engine.ErrClusterFailed.Error()+": ")
		} else if err != nil {
			return err
		}
		r.Measure(l.name+": "+s.Name, why, map[string]any{check.FigureFailed: err != nil})
		return nil
	})
}

// recovers is the claim of liveness. Without it a cluster that serves no client would break no claim.
func (l load) recovers() reports.Claim {
	return engine.Claim(l.name+"-recovers", "After the faults the clients are served again, and read everything back.",
		check.Measured{Names: []string{l.name + ": "}, Bounds: []check.Bound{check.AtMost(check.FigureFailed, 0)}})
}

// restartSometimes kills all nodes and starts them once more: some damage shows only then. A
// membershipd that syncs always may lose its power instead. The seed of the run decides all this, and
// which node starts first.
func restartSometimes(chosen []load) engine.Step {
	return engine.Do("start all nodes once more, in some runs", func(ctx context.Context, r *engine.Run) error {
		if rand.IntN(restartOneIn) > 0 {
			return nil
		}
		ids := cluster.IDs(r.Cluster)
		rand.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
		end := engine.StopAll(syscall.SIGKILL)
		if r.Plan.Kind == cluster.Membershipd && cmp.Or(r.Settings.Sync, "always") == "always" && rand.IntN(2) == 0 {
			end = engine.Do("cut the power", func(ctx context.Context, r *engine.Run) error {
				return faults.PowerFailure(cluster.PowerLoss{})(ids...).Inject(ctx, r.Cluster)
			})
		}
		steps := []engine.Step{end, engine.Start(0, ids[0])}
		for _, l := range chosen {
			if l.alone != nil {
				steps = append(steps, engine.Do(l.name, func(ctx context.Context, _ *engine.Run) error {
					return l.alone(ctx, ids[0])
				}))
			}
		}
		for _, s := range append(steps, engine.Start(0, ids[1:]...), engine.Converge("started once more")) {
			if err := s.Do(ctx, r); err != nil {
				return err
			}
		}
		return nil
	})
}
