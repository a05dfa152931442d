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

// threats are the faults for workloads with a claim that few faults can break.
var threats = map[string][]string{
	"expiry": {"clock-forward", "isolate"}, "placement": {"reset-connections"}, "settings": {"kill", "pause"},
	load.WorkQueue: {"clock-forward", "kill"},
}

// space is what runs from a start can be drawn from.
func (s Setup) space(start Start, opts Options) planner.Space {
	p := s.plan(start)
	sp := planner.Space{Topology: p.Topology, Server: s.job.Build.Kind, Verbs: opts.Verbs, Fixed: opts.fixed,
		QuorumLoss: true, Forming: start.Stage == FirstStart, NoSystem: !guest.HasSystem(p),
		Objects: p.Targets(s.job.Build.Kind)}
	sp.Verbs = slices.DeleteFunc(slices.Clone(sp.Verbs), func(verb string) bool { return !s.survives(start, verb) })
	if s.hasApp() {
		sp.Apps, sp.Threats = p.Instances(), [][]string{AppVerbs()}
	}
	sp.Retires, sp.Corrupts = s.Experiment == "" && !start.hasSingleCopies(), start.Corrupts
	sp.Unlisted = start.generated() && !sp.Server.Server().HasControlAPI() // that keeps moves to itself
	for _, d := range start.definitions() {
		sp.Retires = sp.Retires && !d.Has(load.Unreplicated) && d.RunsOn(cluster.NATSServer)
		if d.Has(load.Ages) && sp.Server.Server().Promises(cluster.GuardsClock) {
			sp.MaxAge = load.MaxAge - maxRun
		}
		for i, o := range sp.Objects {
			if d.Has(load.Unreplicated) && o.Stream == d.Light()[0].Stream() {
				sp.Objects[i].Replicas = 1
			}
		}
		sp.TimelyAging = sp.TimelyAging || d.Name == "expiry"
		sp.Threats = append(sp.Threats, threats[d.Name])
	}
	for _, o := range p.Objects {
		if c := o.StreamConfig; c != nil && (c.MaxAge > 0 || c.AllowMsgTTL) {
			sp.MaxAge, sp.TimelyAging = time.Nanosecond, true // some message is always about to expire
		}
	}
	return sp
}

// draw makes the steps of a new run that continues from a moment.
func draw(sp planner.Space, m moment, seed uint64) []engine.StepSpec {
	rng, until := rand.New(rand.NewPCG(seed, 0)), time.Duration(m.run.FaultsFor)
	if known := among(verbsWith(hasReactions), sp.Verbs); len(known) > 0 && m.at == 0 &&
		slices.Contains(m.run.Workloads, load.Health) && rng.IntN(2) == 0 {
		sp.Verbs, sp.QuorumLoss = known, false
		return sp.Alone(rng, until)
	}
	const tries = 8 // a timeline may be empty, and a run without a fault shows little
	for range tries {
		if steps := fitting(m.run.Steps, sp.Timeline(rng, m.run.Steps, time.Duration(m.at), until)); len(steps) > 0 {
			return steps
		}
	}
	return nil
}

// fitting returns those of the next steps that get in the way of no other.
func fitting(before, next []engine.StepSpec) []engine.StepSpec {
	all := slices.Clone(before)
	for _, step := range next {
		if !slices.ContainsFunc(all, func(o engine.StepSpec) bool { return disturbs(o, step) || disturbs(step, o) }) {
			all = append(all, step)
		}
	}
	return all[len(before):]
}

// retires reports whether a step takes a node out of its cluster.
func retires(step engine.StepSpec) bool {
	return step.Verb == "peer-remove" && len(step.Args) == 0 && len(step.Target.Nodes) > 0
}

// disturbs reports whether b gets in the way of a step of the harness. Its probes take the same fault on
// another node for their own, and it does not know when the injector keeps a daemon down.
func disturbs(a, b engine.StepSpec) bool {
	if a.Target.App != "" {
		return disturbsApp(a, b)
	}
	if (a.Verb == "add-node" || a.Verb == "peer-remove") && b.Verb == a.Verb {
		return true // a cluster has one spare node, and two removals can destroy a majority
	}
	d, _ := faults.Lookup(b.Verb)
	if a.Verb == "peer-remove" && d.Has(faults.LosesData) {
		return true // so can a removal and a lost disk
	}
	if retires(a) { // the end of a fault would start the node again
		return b.Verb == "wrong-disk" || d.Group != "network" && slices.Contains(b.Target.Nodes, a.Target.Nodes[0])
	}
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
	return faults.EndsDaemon(step.Verb) || planner.Usual(step.Verb).Restart
}

// among returns those of the names that are allowed, in their order.
func among(names, allowed []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !slices.Contains(allowed, name) })
}
