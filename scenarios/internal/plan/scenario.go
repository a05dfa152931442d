package plan

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/internal/plan/planner"
	"github.com/unibus/unibus/scenarios/internal/plan/replicas"
	"github.com/unibus/unibus/scenarios/traffic"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// This file turns a plan into the steps that package engine runs. A plan describes one test: a cluster, its workloads
// (groups of test clients) and the faults. The scenario adds the setup, the waits for the cluster to converge (all
// nodes are healthy and their replicas agree), and the claims that are checked against the run's history afterwards.

// The history marks that delimit [Window].
const (
	faultsStartMark = "faults"
	faultsEndMark   = "faults-end"
)

const (
	// Default thresholds. The write gap allows for two elections of up to 9s each, as after a split vote.
	defaultWriteGap = 25 * time.Second
	defaultRecovery = time.Minute

	steadyTimeout = 15 * time.Second // the longest wait in awaitSteadyState
	appFaultsTime = 30 * time.Second // estimated time for the default application faults
	baseSeconds   = 60               // estimated time for startup, steady states and verification
	faultSeconds  = 10               // estimated time to converge after each fault
)

// Scenario converts the plan into a scenario that package engine can run. The plan must have passed [Plan.Check].
// Unless the plan has a script, the run has these phases:
//
//	start ── converge ── clients ── steps ── converge ── recovery ── read back ── converge
//	                             └───────────── Window ────────────┘
func (p Plan) Scenario() engine.Scenario {
	caps := []cluster.Capability{cluster.CapLifecycle}
	for _, s := range p.possibleSteps() {
		caps = append(caps, neededCapabilities(s)...)
	}
	loads, _ := p.loads(p.ServerKind()) // Check has reported any error
	s := engine.Scenario{
		Name:    p.Name,
		Family:  cmp.Or(p.Family, reports.ExperimentFamily),
		Doc:     cmp.Or(p.Doc, p.TopologySummary()+": "+p.StepsSummary()),
		Seconds: p.estimatedSeconds(),
		Only:    p.ServerKind(),
		Needs:   distinct(caps),

		Topology: p.Layout(),
		Cluster: engine.Cluster{
			Builds:         p.builds(),
			Accounts:       p.accounts(loads),
			Config:         p.Config,
			ServerSettings: p.Settings,
			Sync:           p.Sync,
			FailoverAfter:  time.Duration(p.FailoverAfter),
			FileSystem:     p.FileSystem,
			// Power failures and disk faults need the harness's own file system.
			PowerFS: slices.Contains(caps, cluster.CapPowerFail) || slices.Contains(caps, cluster.CapDiskFaults),
		},
		Observe: engine.Observe{ConvergeTimeout: p.recoveryTimeout(), RecordsAllFaults: true},

		// ForRun picks the plan's random steps from the run's seed.
		Steps:  func(run *engine.Plan) []engine.Step { return p.ForRun(run).buildSteps(run.Kind) },
		Claims: func(r *engine.Run) []reports.Claim { return p.ForRun(r.Plan).claims(r) },
	}
	for _, l := range loads {
		s.Cluster.FirstAdmins = append(s.Cluster.FirstAdmins, l.Admins...)
	}
	if p.Command != "" {
		s.Command = p.command
	}
	if p.Script != nil {
		s.Cluster.Replicas = min(len(s.Topology.Members()), cluster.DefaultSize)
		sc := *p.Script
		sc.AllowLoss = p.Checks.AllowLoss
		return ScriptScenario(s, &sc, p.saveScriptStep())
	}
	return s
}

// injectsAppFaults reports whether the run injects the default application faults.
func (p Plan) injectsAppFaults() bool { return p.App != nil && p.App.Aim }

func (p Plan) recoveryTimeout() time.Duration {
	return cmp.Or(time.Duration(p.Checks.Recovery), defaultRecovery)
}

func (p Plan) maxWriteGap() time.Duration {
	return cmp.Or(time.Duration(p.Checks.LongestWriteGap), defaultWriteGap)
}

// cooldown returns how long the clients keep running after the last step. It exceeds the allowed write gap, so that a
// stream which never accepts another write fails the claim.
func (p Plan) cooldown() time.Duration { return max(p.maxWriteGap(), defaultWriteGap) + time.Second }

// estimatedSeconds estimates the duration of a run.
func (p Plan) estimatedSeconds() int {
	var length time.Duration
	if p.injectsAppFaults() {
		length = appFaultsTime
	}
	if p.Random != nil {
		length += time.Duration(p.Random.For)
	}
	timelineStart := length // a step with an At time counts from the end of the last step without one
	for _, s := range p.Steps {
		takes := time.Duration(s.For)
		if s.Between != nil { // the pause between one node and the next
			takes += time.Duration(*s.Between) * time.Duration(len(p.Layout().Members())-1)
		}
		if s.At != nil {
			length = max(length, timelineStart+time.Duration(*s.At)+takes)
		} else {
			length += takes
			timelineStart = length
		}
	}
	return baseSeconds + int(length.Seconds()) + faultSeconds*len(p.actions())
}

// actions returns the steps that are faults or operator actions.
func (p Plan) actions() []engine.StepSpec {
	return slices.DeleteFunc(slices.Clone(p.Steps), func(s engine.StepSpec) bool {
		_, ok := faults.Lookup(s.Verb)
		return !ok
	})
}

// TopologySummary summarizes the topology, for example as "3 nodes" or "4 nodes (east: n1 n2 n3; shop: leaf of east)".
func (p Plan) TopologySummary() string {
	top := p.Layout()
	n := len(top.Members())
	if n == 1 {
		return "1 node"
	}
	var sites []string
	for _, c := range top.Clusters {
		var details []string
		if nodes := strings.Join(cluster.Names(c.Members()), " "); nodes != c.Name {
			details = append(details, nodes)
		}
		if c.LeafOf != "" {
			details = append(details, "leaf of "+c.LeafOf)
		}
		sites = append(sites, c.Name+": "+strings.Join(details, ", "))
	}
	if len(sites) == 1 {
		return fmt.Sprintf("%d nodes", n)
	}
	return fmt.Sprintf("%d nodes (%s)", n, strings.Join(sites, "; "))
}

// StepsSummary summarizes the steps, for example as "kill on leader of ORDERS, random faults for 1m0s".
func (p Plan) StepsSummary() string {
	if p.Script != nil {
		return fmt.Sprintf("a script of %d steps", len(p.Script.Steps))
	}
	var what []string
	if p.injectsAppFaults() {
		what = append(what, "faults at the application's weak moments")
	}
	for _, s := range p.actions() {
		what = append(what, strings.TrimSuffix(s.Verb+" on "+cmp.Or(s.Of, s.Target.String()), " on "))
	}
	if p.Random != nil {
		what = append(what, fmt.Sprintf("random faults for %v", p.Random.For))
	}
	return cmp.Or(strings.Join(slices.Compact(what), ", "), "no faults")
}

// Clients returns new clients for one run: the clients that create the objects, the workloads, and the observers.
func (p Plan) Clients(kind cluster.Kind) []workload.Workload {
	clients, _ := p.Work(kind)
	return clients
}

// Work is like [Plan.Clients], but also returns the workloads that the clients belong to.
func (p Plan) Work(kind cluster.Kind) ([]workload.Workload, load.Set) {
	loads, _ := p.loads(kind) // Check has reported any error
	return p.promises().Clients(loads.Clients()), loads
}

// Targets returns the streams and consumers that steps can target.
func (p Plan) Targets(kind cluster.Kind) []planner.Object {
	loads, _ := p.loads(kind) // Check has reported any error
	return p.targets(loads)
}

// buildSteps returns all engine steps of a run: the plan's own steps, surrounded by setup and verification. If the plan
// is invalid, it returns a single step that fails with the reason.
func (p Plan) buildSteps(kind cluster.Kind) []engine.Step {
	loads, loadErr := p.loads(kind)
	planSteps, err := engine.Compile(p.Steps)
	if err := errors.Join(loadErr, err); err != nil {
		return []engine.Step{engine.Do("check the plan", func(context.Context, *engine.Run) error { return err })}
	}
	clients := p.promises().Clients(loads.Clients())
	// The user's application runs as one more workload, and adds steps of its own.
	var appBeforeFaults, appAfterFaults, appAfterCooldown, verify []engine.Step
	if p.App != nil {
		application := p.App.NewRunner()
		clients = slices.Insert(clients, 0, workload.Workload(application))
		appBeforeFaults, appAfterFaults, appAfterCooldown = application.Steps()
		verify = application.VerifySteps()
	}
	opsBeforeFaults := int64(traffic.OpsBefore)
	if slices.ContainsFunc(p.Steps, losesData) {
		opsBeforeFaults = opsBeforeDamage
		verify = append(verify, replicas.VerifyChecksums())
	}

	// Start the cluster and the clients.
	steps := []engine.Step{engine.StartAll()}
	faultsUnderLoad := planSteps
	if p.FaultsFirst { // the plan's steps hit the cluster while it first starts, before any client connects
		steps = append(steps, planSteps...)
		faultsUnderLoad = nil
	}
	steps = append(steps, engine.Converge("first start"), engine.StartLoad(clients...))
	steps = append(steps, loads.BeforeFaults()...)
	steps = append(steps, awaitSteadyState(opsBeforeFaults, loads))
	steps = append(steps, appBeforeFaults...)

	// The window that the claims examine.
	steps = append(steps, engine.Mark(faultsStartMark))
	cooldownName := "the clients work"
	if len(faultsUnderLoad) > 0 || p.injectsAppFaults() {
		steps = append(steps, faultsUnderLoad...)
		steps = append(steps, engine.Converge("after the last fault"), awaitSteadyState(traffic.OpsBetween, loads))
		cooldownName = "every client recovers"
	}
	steps = append(steps, appAfterFaults...)
	steps = append(steps, engine.Hold(cooldownName, p.cooldown()))
	steps = append(steps, appAfterCooldown...)
	steps = append(steps, engine.Mark(faultsEndMark))

	// Stop the clients, which then read everything back.
	beforeStop, afterReadBack := loads.Before(), loads.After()
	return slices.Concat(steps, verify, beforeStop,
		[]engine.Step{engine.StopLoad(), engine.Converge("at the end")}, afterReadBack)
}

// opsBeforeDamage is the number of operations to wait for before a fault that loses data. It is prime, and so is the
// tenth of it that the simulation uses. If a file held a round number of equally sized messages, every round fraction
// of the file would be the start of a record. A node detects damage there by itself, which would test little.
const opsBeforeDamage = 229

func losesData(s engine.StepSpec) bool {
	d, ok := faults.Lookup(s.Verb)
	return ok && d.Has(faults.LosesData)
}

// awaitSteadyState returns a step that waits for n more client operations. The run continues even if they do not
// complete in time, because it is up to the claims to decide whether the clients were served.
func awaitSteadyState(n int64, loads load.Set) engine.Step {
	if !hasContinuousWriter(loads) {
		return engine.Hold("the clients go on", time.Second)
	}
	step := engine.MoreOpsWithin(n, steadyTimeout)
	wait := step.Do
	step.Do = func(ctx context.Context, r *engine.Run) error {
		if err := wait(ctx, r); !errors.Is(err, engine.ErrClusterFailed) {
			return err
		}
		return nil
	}
	return step
}

// hasContinuousWriter reports whether any workload keeps writing until it is stopped. Only such a workload sets
// WriteTarget.
func hasContinuousWriter(loads load.Set) bool {
	return slices.ContainsFunc(loads, func(l load.Load) bool { return l.WriteTarget != "" })
}
