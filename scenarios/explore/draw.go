package explore

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/explore/guest"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/internal/plan/planner"
	"github.com/unibus/unibus/sut/cluster"
)

// This file generates the random fault timeline of a run. The planner picks the steps from a [planner.Space].
// The code here builds that space for a cluster, and drops steps that would interfere with each other.
//
// A step is a fault or an operator action, and its verb is its name. The injector applies "direct" steps from outside
// the simulation. The harness, inside it, runs the others and confirms each with a probe. The generator is the
// workload that creates streams and sends requests at random.

// Each random source is a rand.PCG, seeded with a cluster's or a run's seed and with one of these constants, so that
// the sources for different purposes are independent. Changing a value changes the runs that each seed generates.
const (
	timelineSequence     = 0
	recipeSequence       = 1
	mutationSequence     = 2 // used with a cluster's seed
	tacticSequence       = 2 // used with a run's seed
	forkSequence         = 3
	useNeighbourSequence = 4
	neighbourSequence    = 5
)

// favouredFaults lists, by workload, the faults that are most likely to break the workload's claims.
var favouredFaults = map[string][]string{
	"expiry": {"clock-forward", "isolate"}, "placement": {"reset-connections"}, "settings": {"kill", "pause"},
	load.WorkQueue: {"clock-forward", "kill"},
}

// plannerSpace returns the faults, targets and constraints from which the planner builds runs. start describes the
// cluster and its workloads at the time when the faults begin.
func (s Setup) plannerSpace(start Start, opts Options) planner.Space {
	p := s.plan(start) // the topology, the streams and consumers (objects), and the application
	kind := s.job.Build.Kind
	isMembershipd := kind.Server().HasControlAPI()
	unsurvivable := func(verb string) bool { return !s.promisesToSurvive(start, verb) }
	sp := planner.Space{
		Topology:        p.Topology,
		Server:          kind,
		Verbs:           slices.DeleteFunc(slices.Clone(opts.Verbs), unsurvivable),
		QuorumLoss:      true,
		Forming:         start.Stage == FirstStart,
		NoSystemAccount: !guest.HasSystemLogin(p),
		Objects:         p.Targets(kind),
		MayCorruptFiles: start.Corrupts,
		// A node may be removed for good only if no data depends on that node alone. A user's experiment file
		// (s.Experiment) is never assumed to allow that.
		MayRemoveNodes: s.Experiment == "" && !start.hasSingleReplicas(),
		// The generator's streams are not in Objects. This stays false for membershipd, which manages stream moves itself.
		HasUnlistedObjects: start.usesGenerator() && !isMembershipd,
	}
	if s.hasApp() {
		sp.Apps = p.Instances()
		sp.VerbsByWorkload = [][]string{AppVerbs()} // VerbsByWorkload lists the verbs that the planner favours
	}
	for _, workload := range start.definitions() {
		adaptToWorkload(&sp, workload)
	}
	for _, o := range p.Objects {
		if c := o.StreamConfig; c != nil && (c.MaxAge > 0 || c.AllowMsgTTL) {
			sp.MaxAge = time.Nanosecond // some message is always about to expire
			sp.NeedsTimelyExpiry = true
		}
	}
	return sp
}

// adaptToWorkload restricts sp to the faults under which the workload's claims hold, and adds its favoured faults.
func adaptToWorkload(sp *planner.Space, workload load.Definition) {
	sometimesOneReplica := workload.Has(load.Unreplicated)
	if sometimesOneReplica || !workload.RunsOn(cluster.NATSServer) {
		sp.MayRemoveNodes = false
	}
	for i, o := range sp.Objects {
		if sometimesOneReplica && o.Stream == workload.ExplorationSpecs()[0].Stream() {
			sp.Objects[i].Replicas = 1
		}
	}
	if workload.Has(load.ExpiresMessages) && sp.Server.Server().Promises(cluster.GuardsClock) {
		// No clock may jump further than the lifetime that a message has left at the end of the longest run.
		sp.MaxAge = load.MaxAge - maxRun
	}
	if workload.Name == "expiry" { // it claims that messages do not expire late
		sp.NeedsTimelyExpiry = true
	}
	sp.VerbsByWorkload = append(sp.VerbsByWorkload, favouredFaults[workload.Name])
}

// drawSteps returns random steps for a run that continues from the time from.at, after the steps in from.run. With the
// health workload, half of the runs instead get a single fault whose effect on the nodes' health can be checked; see
// [Run.reactions].
func drawSteps(sp planner.Space, from branchPoint, seed uint64) []engine.StepSpec {
	rng := rand.New(rand.NewPCG(seed, timelineSequence))
	until := time.Duration(from.run.FaultsFor) // the end of the fault phase
	healthVerbs := intersectNames(verbsWith(affectsHealth), sp.Verbs)
	canCheckHealth := len(healthVerbs) > 0 && from.at == 0 && slices.Contains(from.run.Workloads, load.Health)
	if canCheckHealth && rng.IntN(2) == 0 {
		sp.Verbs = healthVerbs
		sp.QuorumLoss = false
		return sp.SingleFaultTimeline(rng, until)
	}
	earlier := from.run.Steps
	const tries = 8 // a timeline may be empty, and a run without a fault shows little
	for range tries {
		if steps := nonConflicting(earlier, sp.Timeline(rng, earlier, time.Duration(from.at), until)); len(steps) > 0 {
			return steps
		}
	}
	return nil
}

// nonConflicting returns the steps of next that conflict with no step of before and no earlier kept step of next.
func nonConflicting(before, next []engine.StepSpec) []engine.StepSpec {
	all := slices.Clone(before)
	for _, step := range next {
		if !conflictsWithAny(step, all) {
			all = append(all, step)
		}
	}
	return all[len(before):]
}

func conflictsWithAny(step engine.StepSpec, others []engine.StepSpec) bool {
	return slices.ContainsFunc(others, func(o engine.StepSpec) bool { return conflicts(o, step) || conflicts(step, o) })
}

// removesNode reports whether a step takes a node out of its cluster.
func removesNode(step engine.StepSpec) bool {
	return step.Verb == "peer-remove" && len(step.Args) == 0 && len(step.Target.Nodes) > 0
}

// conflicts reports whether step b conflicts with step a. It is not symmetric, so callers check both orders.
func conflicts(a, b engine.StepSpec) bool {
	if a.Target.App != "" {
		return conflictsOnApp(a, b)
	}
	if (a.Verb == "add-node" || a.Verb == "peer-remove") && b.Verb == a.Verb {
		return true // a cluster has one spare node, and two removals can destroy a majority
	}
	faultB, _ := faults.Lookup(b.Verb)
	if a.Verb == "peer-remove" && faultB.Has(faults.LosesData) {
		return true // a removal together with a lost disk can also destroy a majority
	}
	if removesNode(a) { // healing b would restart the removed node
		hitsRemovedNode := faultB.Group != "network" && slices.Contains(b.Target.Nodes, a.Target.Nodes[0])
		return hitsRemovedNode || b.Verb == "wrong-disk"
	}
	return disturbsHarnessStep(a, b)
}

// disturbsHarnessStep reports whether the harness runs a, and an overlapping step b would get in its way. That happens
// in two cases. If b has the same verb, the probe of a would mistake b's fault for its own. If a ends a daemon that b
// ends or pauses, the harness does not know that the injector is keeping the daemon down.
func disturbsHarnessStep(a, b engine.StepSpec) bool {
	if isDirect(a) || len(a.Target.Nodes) == 0 || !planner.Overlap(a, b) {
		return false
	}
	if a.Verb == b.Verb {
		return true
	}
	hitByB := func(id cluster.NodeID) bool { return slices.Contains(b.Target.Nodes, id) }
	if !slices.ContainsFunc(a.Target.Nodes, hitByB) {
		return false
	}
	return endsDaemon(a) && (endsDaemon(b) || b.Verb == "pause")
}

// endsDaemon reports whether a step ends the daemon, at its beginning or when it is healed.
func endsDaemon(step engine.StepSpec) bool {
	return faults.EndsDaemon(step.Verb) || planner.BaseArgs(step.Verb).Restart
}

// intersectNames returns the names that are also in allowed, in their original order.
func intersectNames(names, allowed []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !slices.Contains(allowed, name) })
}
