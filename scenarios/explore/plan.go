package explore

import (
	"bytes"
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/experiment"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
	"github.com/unibus/unibus/scenarios/internal/explore/guest"
	"github.com/unibus/unibus/scenarios/internal/explore/variant"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// writesReturn is how long an explored run waits for a write after its faults.
const writesReturn = 40 * time.Second

// Plan returns the run as a plan that any backend can try. It reads the target's experiment, if there
// is one.
func (f Finding) Plan() (plan.Plan, error) {
	base, err := f.plan()
	if err != nil {
		return base, err
	}
	return f.planOn(base), nil
}

// plan returns the cluster of a finding, with the streams and clients of its experiment.
func (f Finding) plan() (plan.Plan, error) {
	t := f.Target
	if t.Experiment != "" {
		x, err := experiment.Read(t.Experiment)
		if err != nil {
			return plan.Plan{}, err
		}
		return t.planOf(x), nil
	}
	p := plan.Plan{Server: t.Build, Mutant: t.Mutant, Sync: t.Sync, FileSystem: t.FileSystem,
		Topology: variant.LayoutOf(f.Variant, t.Nodes), Settings: variant.SettingsOf(f.Variant)}
	p.Kind, _, _ = program.Parse(t.Build) // a finding can be read where its source folder is missing
	return p, nil
}

// planOn adds the finding's workloads and steps to the plan of its target. Where a simulated run
// restarts all nodes by chance, the plan always does.
func (f Finding) planOn(p plan.Plan) plan.Plan {
	p.Format, p.Name, p.Seed, p.FaultsFirst = plan.Format, f.Name(), &f.Seed, f.Stage == FirstStart
	p.FailoverAfter = faults.Duration(f.failoverFlag())
	if f.script != nil {
		p.Script = f.script
		return p
	}
	p.Workloads = slices.Concat(p.Workloads, guest.LightSpecs(f.Workloads, f.Variant, p.ServerKind()))
	p.Checks.LongestWriteGap = faults.Duration(time.Duration(f.FaultsFor) + writesReturn)
	work := engine.StepSpec{Verb: verb.Wait, Label: "no fault", For: faults.Duration(guest.TrafficDuration)}
	down := func(label string, d faults.Duration) engine.StepSpec {
		last := variant.LastNode(p.Topology.OrDefault())
		return engine.StepSpec{Verb: "kill", Label: label, Target: faults.Target{Nodes: []cluster.NodeID{last}}, For: d}
	}
	switch p.Steps = nil; f.Stage {
	case Restarted:
		p.Steps = []engine.StepSpec{work, {Verb: verb.StopAll}, {Verb: verb.Start}, {Verb: verb.WaitHealthy}, work}
	case Lagging:
		p.Steps = []engine.StepSpec{work, down(Lagging, faults.Duration(guest.TrafficDuration+guest.CompactionDelay))}
	}
	p.Steps = append(p.Steps, renameDamageKey(joinSimultaneous(f.Steps), damageKeyInRun, damageKeyInPlan)...)
	if f.OneDown {
		p.Steps = append(p.Steps, down(oneDown, p.Checks.LongestWriteGap+work.For))
	}
	if p.App != nil {
		return p
	}
	p.Steps = append(p.Steps, engine.StepSpec{Verb: verb.Converge, Label: "after the faults"},
		engine.StepSpec{Verb: verb.KillAll}, engine.StepSpec{Verb: verb.Start})
	return p
}

// oneDown is the label of the step for [simulated.Variant.OneDown].
const oneDown = "one-down"

// isPrepared reports whether a fault of a plan follows from the start, and was not drawn.
func isPrepared(step engine.StepSpec) bool { return step.Label == Lagging || step.Label == oneDown }

// perNode reports whether a step on several nodes is the same as one step on each.
func perNode(step engine.StepSpec) bool {
	return isDirect(step) && step.Verb != "partition" && step.Verb != "cut-links"
}

// joinSimultaneous makes one step of those that do the same to several nodes at the same time. The probes of
// separate steps would see each other's faults.
func joinSimultaneous(steps []engine.StepSpec) (all []engine.StepSpec) {
	for _, step := range steps {
		if n := len(all); n > 0 && perNode(step) {
			if last := &all[n-1]; last.Verb == step.Verb && *last.At == *step.At && last.For == step.For &&
				bytes.Equal(last.Args, step.Args) && perNode(*last) && !slices.Contains(last.Target.Nodes, step.Target.Nodes[0]) {
				last.Target.Nodes = slices.Concat(last.Target.Nodes, step.Target.Nodes)
				continue
			}
		}
		all = append(all, step)
	}
	return all
}

// splitByNode undoes [joinSimultaneous].
func splitByNode(steps []engine.StepSpec) (all []engine.StepSpec) {
	for _, step := range steps {
		if !perNode(step) {
			all = append(all, step)
			continue
		}
		for _, id := range step.Target.Nodes {
			step.Target.Nodes = []cluster.NodeID{id}
			all = append(all, step)
		}
	}
	return all
}
