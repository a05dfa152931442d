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

// Marks enclose the faults and the time after them, in which clients recover.
const (
	firstMark = "faults"
	lastMark  = "faults-end"
)

const (
	// Default bounds. A split vote repeats an election of up to 9 s.
	defaultWriteGap = 25 * time.Second
	defaultRecovery = time.Minute

	steadyWithin = 15 * time.Second // for the operations that show a steady state; slow clients do fewer
	aimLength    = 30 * time.Second
	baseSeconds  = 60 // start, steady state before and after the faults, evidence
	faultSeconds = 10 // until the cluster has converged
)

// Scenario returns the plan for package engine. The plan must have passed [Plan.Check].
//
//	start ── converge ── clients ── steps ── converge ── rest ── read back ── converge
//	                             └────── window of the claims ──┘
func (p Plan) Scenario() engine.Scenario {
	caps := []cluster.Capability{cluster.CapLifecycle}
	for _, s := range p.possible() {
		caps = append(caps, needs(s)...)
	}
	loads, _ := p.loads(p.ServerKind()) // Check reports it
	s := engine.Scenario{
		Name: p.Name, Family: cmp.Or(p.Family, "experiment"), Doc: cmp.Or(p.Doc, p.Shape()+": "+p.Story()),
		Seconds: p.seconds(), Only: p.ServerKind(), Needs: distinct(caps), Sync: p.Sync, Config: p.Config,
		Topology: p.Layout(), Size: len(p.Layout().Members()), Builds: p.builds(), Accounts: p.accounts(loads),
		PowerFS:  slices.Contains(caps, cluster.CapPowerFail) || slices.Contains(caps, cluster.CapDiskFaults),
		Recovery: p.recovery(), ServerSettings: p.Settings, FileSystem: p.FileSystem,
		FailoverAfter: time.Duration(p.FailoverAfter),
		Steps:         func(run *engine.Plan) []engine.Step { return p.Drawn(run).steps(run.Kind) },
		Claims:        func(r *engine.Run) []reports.Claim { return p.Drawn(r.Plan).claims(r) },
	}
	for _, l := range loads {
		s.FirstAdmins = append(s.FirstAdmins, l.Admins...)
	}
	if p.Command != "" {
		s.Command = p.command
	}
	if p.Script != nil {
		s.Replicas = min(s.Size, cluster.DefaultSize)
		return Scripted(s, p.Script, p.keepScript())
	}
	return s
}

func (p Plan) aims() bool { return p.App != nil && p.App.Aim }

func (p Plan) recovery() time.Duration {
	return cmp.Or(time.Duration(p.Checks.Recovery), defaultRecovery)
}

func (p Plan) writeGap() time.Duration {
	return cmp.Or(time.Duration(p.Checks.LongestWriteGap), defaultWriteGap)
}

// rest is how long clients go on after the last step. It is longer than the allowed gap, so that a
// stream which never takes a write again exceeds it.
func (p Plan) rest() time.Duration { return max(p.writeGap(), defaultWriteGap) + time.Second }

func (p Plan) seconds() int {
	var length time.Duration
	if p.aims() {
		length = aimLength
	}
	if p.Random != nil {
		length += time.Duration(p.Random.For)
	}
	for _, s := range p.Steps {
		length += time.Duration(s.For)
		if s.Between != nil {
			length += time.Duration(*s.Between) * time.Duration(len(p.Layout().Members())-1)
		}
	}
	return baseSeconds + int(length.Seconds()) + faultSeconds*len(p.actions())
}

// actions are the steps that are faults or operator actions.
func (p Plan) actions() []engine.StepSpec {
	return slices.DeleteFunc(slices.Clone(p.Steps), func(s engine.StepSpec) bool {
		_, ok := faults.Lookup(s.Verb)
		return !ok
	})
}

// Shape describes the topology: "3 nodes", or "4 nodes (east: n1 n2 n3; shop: leaf of east)".
func (p Plan) Shape() string {
	top := p.Layout()
	n := len(top.Members())
	if n == 1 {
		return "1 node"
	}
	var sites []string
	for _, c := range top.Clusters {
		var is []string
		if nodes := strings.Join(cluster.Names(c.Members()), " "); nodes != c.Name {
			is = append(is, nodes)
		}
		if c.LeafOf != "" {
			is = append(is, "leaf of "+c.LeafOf)
		}
		sites = append(sites, c.Name+": "+strings.Join(is, ", "))
	}
	if len(sites) == 1 {
		return fmt.Sprintf("%d nodes", n)
	}
	return fmt.Sprintf("%d nodes (%s)", n, strings.Join(sites, "; "))
}

// Story describes the steps: "kill on leader of ORDERS, random faults for 1m0s".
func (p Plan) Story() string {
	if p.Script != nil {
		return fmt.Sprintf("a script of %d steps", len(p.Script.Steps))
	}
	var what []string
	if p.aims() {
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

// Clients returns new clients: those that create the objects, the workloads, and the observers.
func (p Plan) Clients(kind cluster.Kind) []workload.Workload {
	clients, _ := p.Work(kind)
	return clients
}

// Work is [Plan.Clients], and also returns the workloads among them.
func (p Plan) Work(kind cluster.Kind) ([]workload.Workload, load.Set) {
	loads, _ := p.loads(kind) // Check reports it
	return p.promises().Clients(loads.Clients()), loads
}

// Targets lists the streams and consumers that steps can aim at.
func (p Plan) Targets(kind cluster.Kind) []planner.Object {
	loads, _ := p.loads(kind) // Check reports it
	return p.targets(loads)
}

func (p Plan) steps(kind cluster.Kind) []engine.Step {
	loads, invalid := p.loads(kind)
	own, err := engine.Compile(p.Steps)
	if err := errors.Join(invalid, err); err != nil {
		return []engine.Step{engine.Do("check the plan", func(context.Context, *engine.Run) error { return err })}
	}
	clients := p.promises().Clients(loads.Clients())
	var before, watch, after, verify []engine.Step
	if p.App != nil {
		guest := p.App.Guest()
		clients = slices.Insert(clients, 0, workload.Workload(guest))
		before, watch, after = guest.Steps()
		verify = guest.Verification()
	}
	opsBefore := int64(traffic.OpsBefore)
	if slices.ContainsFunc(p.Steps, losesData) {
		opsBefore, verify = opsBeforeDamage, append(verify, replicas.VerifyChecksums())
	}
	var early []engine.Step
	if p.FaultsFirst {
		early, own = own, nil
	}
	rest := engine.Hold("every client recovers", p.rest())
	if len(own) == 0 && !p.aims() {
		rest = engine.Hold("the clients work", p.rest())
	} else {
		own = append(own, engine.Converge("after the last fault"), steady(traffic.OpsBetween, loads))
	}
	return slices.Concat(
		[]engine.Step{engine.StartAll()}, early, []engine.Step{engine.Converge("first start"), engine.StartLoad(clients...)},
		loads.Begin(), []engine.Step{steady(opsBefore, loads)}, before,
		[]engine.Step{engine.Mark(firstMark)}, own, watch, []engine.Step{rest}, after, []engine.Step{engine.Mark(lastMark)},
		verify, loads.Before(), []engine.Step{engine.StopLoad(), engine.Converge("at the end")}, loads.After())
}

// opsBeforeDamage is prime, and so is the simulation's tenth of it. In a file with a round number of equal messages,
// each round position is the start of a record. A node notices damage there by itself, which tests little.
const opsBeforeDamage = 229

func losesData(s engine.StepSpec) bool {
	d, ok := faults.Lookup(s.Verb)
	return ok && d.Has(faults.LosesData)
}

// steady waits for n more operations. The steps go on without them: claims say whether the clients
// were served.
func steady(n int64, loads load.Set) engine.Step {
	if !continuous(loads) {
		return engine.Hold("the clients go on", time.Second)
	}
	step := engine.MoreOpsWithin(n, steadyWithin)
	wait := step.Do
	step.Do = func(ctx context.Context, r *engine.Run) error {
		if err := wait(ctx, r); !errors.Is(err, engine.ErrClusterFailed) {
			return err
		}
		return nil
	}
	return step
}

// continuous reports whether some clients write until they are stopped.
func continuous(loads load.Set) bool {
	return slices.ContainsFunc(loads, func(l load.Load) bool { return l.Writes != "" })
}
