package planner

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
)

// This file finds the targets that a verb can have in a space. candidateTargets lists them,
// candidateSteps turns each into a step with the required arguments, and validSteps drops the steps that
// the topology or the server cannot run.
//
// A verb names a fault or an operator action. A [Space] describes the cluster, and what a random schedule may use. A
// target names nodes, or a role such as "the leader of ORDERS" that is resolved when the step runs.
//
// Callers pick from these lists by index, so adding or reordering a candidate changes what every stored seed replays.

// prerequisites describes what some operator actions need beyond their kind of target. The text
// appears in error messages. Having an entry also keeps an action from being treated as one that
// can hit any node.
var prerequisites = map[string]string{
	"add-node":        "spare node",
	"create-consumer": "stream",
	"move-stream":     "stream with fewer replicas than there are nodes",
	"peer-remove":     "replicated stream with fewer replicas than there are nodes",
}

// validSteps returns the candidate steps for d that are valid for the topology and the server.
func (s Space) validSteps(d faults.Definition, seed uint64) []engine.StepSpec {
	return slices.DeleteFunc(s.candidateSteps(d, seed),
		func(step engine.StepSpec) bool { return s.validate(d, step) != nil })
}

// Action returns a random step that applies an operator action to o, or false if there is none. An
// Object without a stream stands for the meta group.
func (s Space) Action(rng *rand.Rand, verb string, o Object) (engine.StepSpec, bool) {
	isOnObject := func(t faults.Target) bool { return t.Stream == o.Stream && t.Consumer == o.Consumer }
	// Accept an object that is not in s.Objects, except for peer-remove: the clients that create such
	// objects remove replicas themselves, and a second removal could destroy a majority.
	if s.HasUnlistedObjects && o.Stream != "" && verb != "peer-remove" {
		s.Objects = []Object{o}
	}
	d, _ := faults.Lookup(verb)
	steps := slices.DeleteFunc(s.validSteps(d, rng.Uint64()),
		func(step engine.StepSpec) bool { return !isOnObject(step.Target) })
	if len(steps) == 0 {
		return engine.StepSpec{}, false
	}
	return pick(rng, steps), true
}

// validate returns an error if the step cannot run on the space's server or topology.
func (s Space) validate(d faults.Definition, step engine.StepSpec) error {
	switch needs := d.Requires(step.Target, step.Args); {
	case needs.Only != "" && needs.Only != s.Server:
		return fmt.Errorf("only %s supports it", needs.Only)
	case needs.System && s.NoSystemAccount:
		return errors.New("it needs a user of the system account")
	}
	return d.Check(step.Target, step.Args, s.Topology)
}

// candidateSteps returns one step for each candidate target of d. The steps have only their required
// arguments, and no start time or duration.
func (s Space) candidateSteps(d faults.Definition, seed uint64) (steps []engine.StepSpec) {
	// Remove a node from the whole cluster only if at least four remain.
	if d.Name == "peer-remove" && s.MayRemoveNodes && len(s.metaGroup()) > minToOutvote+1 {
		steps = append(steps, engine.StepSpec{Verb: d.Name, Target: randomNodes(seed, s.metaGroup(), 1)})
	}
	const variants = 1000
	for _, o := range s.candidateTargets(d, seed) {
		if step, ok := s.stepOn(o, d.Name, seed%variants); ok {
			steps = append(steps, step)
		}
	}
	return steps
}

// stepOn returns a step that applies verb to o, or false if o lacks the verb's prerequisite. variant varies the
// arguments, so that a repeated action still changes something.
func (s Space) stepOn(o Object, verb string, variant uint64) (engine.StepSpec, bool) {
	step := engine.StepSpec{Verb: verb, Target: o.Target}
	hasFreeNode := o.Replicas > 0 && o.Replicas < s.largestHub()
	switch verb {
	case "edit-stream", "edit-consumer":
		// A new description takes the same path as any configuration update, but does not affect what
		// the stream or consumer guarantees.
		step.Args = fmt.Appendf(nil, `{"set":{"description":"edit %d"}}`, variant)
	case "create-consumer":
		step.Target.Consumer = fmt.Sprintf("drawn-%d", variant)
	case "move-stream":
		if !hasFreeNode {
			return engine.StepSpec{}, false
		}
		from := faults.RoleLeader
		if variant%2 == 1 && o.Replicas > 1 {
			from = faults.RoleFollower
		}
		step.Args = fmt.Appendf(nil, `{"from":%q}`, from)
	case "peer-remove":
		if !hasFreeNode || o.Replicas == 1 {
			return engine.StepSpec{}, false
		}
		step.Target.Role = faults.RoleReplica
		step.Args = fmt.Appendf(nil, `{"stream":%q}`, o.Stream)
	case "reload":
		// Just above nats-server's default of 10s, so that the reload changes a setting with little effect.
		step.Args = fmt.Appendf(nil, `{"set":{"write_deadline":"%dms"}}`, 10_001+variant)
	case "rollout":
		step.Args = fmt.Appendf(nil, `{"keep_address":%t}`, !s.Topology.DNS)
	}
	return step, true
}

// candidateTargets returns the nodes, streams, consumers or applications that d may target.
func (s Space) candidateTargets(d faults.Definition, seed uint64) (all []Object) {
	objects := func(keep func(Object) bool) []Object {
		return slices.DeleteFunc(slices.Clone(s.Objects), func(o Object) bool { return !keep(o) })
	}
	switch {
	case d.Name == "add-node":
		for _, n := range s.Topology.Nodes() {
			if n.Spare {
				all = append(all, Object{Target: onNodes(n.ID)})
			}
		}
	case d.On == faults.OnStream || prerequisites[d.Name] != "": // the remaining prerequisites are all streams
		return objects(func(o Object) bool { return o.Consumer == "" })
	case d.On == faults.OnApp:
		for _, name := range s.Apps {
			all = append(all, Object{Target: faults.Target{App: name}})
		}
	case d.On == faults.OnConsumer:
		return objects(func(o Object) bool { return o.Consumer != "" })
	case d.On == faults.OnGroup:
		all = objects(func(o Object) bool { return o.Replicas > 1 })
		if len(s.metaGroup()) > 1 {
			all = append(all, Object{}) // the meta group
		}
	case d.On == faults.OnNodes:
		for _, t := range s.nodeTargets(d, seed) {
			all = append(all, Object{Target: t})
		}
	}
	return all
}

// nodeTargets returns the node targets for a fault: roles such as the stream leader, and randomly
// chosen nodes. A fault that loses data is not extended to a majority even with QuorumLoss, because
// no system survives losing a majority of its disks.
func (s Space) nodeTargets(d faults.Definition, seed uint64) (targets []faults.Target) {
	sites := s.possibleVictims(d)
	if len(sites) == 0 {
		return nil
	}
	// The second seed keeps these numbers apart from those of randomNodes and of an episode's variations.
	rng := rand.New(rand.NewPCG(seed, 2))
	site := pick(rng, sites)
	var object Object // the stream or consumer that the roles refer to
	if len(s.Objects) > 0 {
		object = pick(rng, s.Objects)
	}
	withRole := func(role faults.Role) faults.Target {
		t := object.Target
		t.Role = role
		return t
	}
	isReplicated := object.Replicas > 1

	if d.MinVictims > 1 {
		if d.MinVictims == 2 && isReplicated {
			targets = append(targets, withRole(faults.RoleLeaderAndFollower))
		}
		return append(targets, randomNodes(seed, site, d.MinVictims))
	}

	// A role may resolve to any member, so use roles only if the fault can hit every member.
	eligible := slices.Concat(sites...)
	if len(s.metaGroup()) > 1 && len(eligible) == len(s.Topology.Members()) {
		if object.Stream != "" {
			targets = append(targets, withRole(faults.RoleLeader))
		}
		metaLeader := faults.Target{Role: faults.RoleLeader}
		targets = append(targets, metaLeader)
		if isReplicated {
			targets = append(targets, withRole(faults.RoleFollower))
		}
	}
	targets = append(targets, randomNodes(seed, eligible, 1))

	if s.QuorumLoss && !d.Has(faults.LosesData) {
		majority, minority := len(site)/2+1, (len(site)-1)/2
		targets = append(targets, randomNodes(seed, site, majority), onNodes(site...))
		if minority > 1 {
			targets = append(targets, randomNodes(seed, site, minority))
		}
	}
	return targets
}

// possibleVictims returns the nodes that a fault can hit, grouped by cluster. It omits clusters with too
// few such nodes.
func (s Space) possibleVictims(d faults.Definition) (sites [][]cluster.NodeID) {
	for _, c := range s.Topology.Clusters {
		ids := c.Members()
		// Only a fault that can hit a single node can be validated node by node.
		if d.MinVictims <= 1 && d.Group != operatorGroup {
			ids = slices.DeleteFunc(ids, func(id cluster.NodeID) bool { return d.Check(onNodes(id), nil, s.Topology) != nil })
		}
		if len(ids) >= max(1, d.MinVictims) {
			sites = append(sites, ids)
		}
	}
	return sites
}

// operatorGroup is the [faults.Definition] group of operator actions.
const operatorGroup = "operator"

// metaGroup returns the members of the clusters that are not leaf clusters.
func (s Space) metaGroup() []cluster.NodeID {
	return cluster.Topology{Clusters: s.Topology.Hubs()}.Members()
}

// largestHub returns the size of the largest non-leaf cluster. This limits where a stream can move,
// because all its replicas are in one cluster.
func (s Space) largestHub() (most int) {
	for _, site := range s.Topology.Hubs() {
		most = max(most, len(site.Members()))
	}
	return most
}

// afterStep returns the space that remains once step has run: without a deleted stream or consumer, and
// without add-node once a node has been added.
func (s Space) afterStep(step engine.StepSpec) Space {
	t := step.Target
	switch step.Verb {
	case "delete-stream", "delete-consumer":
		s.Objects = slices.DeleteFunc(slices.Clone(s.Objects), func(o Object) bool {
			sameStream := o.Account == t.Account && o.Domain == t.Domain && o.Stream == t.Stream
			return sameStream && (t.Consumer == "" || o.Consumer == t.Consumer)
		})
	case "add-node":
		s.Verbs = slices.DeleteFunc(slices.Clone(s.Verbs), func(verb string) bool { return verb == step.Verb })
	}
	return s
}

// backupFor reports whether step needs a backup, and returns the step that would take it.
func backupFor(step engine.StepSpec) (backup engine.StepSpec, needed bool) {
	d, _ := faults.Lookup(step.Verb)
	isFaultOrAction := d.Make != nil // false for a verb that Lookup does not know
	needed = isFaultOrAction && d.Requires(step.Target, step.Args).Backup
	return engine.StepSpec{Verb: "backup-stream", Target: step.Target}, needed
}

// onNodes returns a target that names the given nodes.
func onNodes(ids ...cluster.NodeID) faults.Target { return faults.Target{Nodes: ids} }

// randomNodes returns a target with n of the nodes, chosen by seed and kept in their original
// order.
func randomNodes(seed uint64, ids []cluster.NodeID, n int) faults.Target {
	order := slices.Clone(ids)
	rand.New(rand.NewPCG(seed, 0)).Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
	return onNodes(slices.DeleteFunc(slices.Clone(ids), func(id cluster.NodeID) bool {
		return !slices.Contains(order[:n], id)
	})...)
}
