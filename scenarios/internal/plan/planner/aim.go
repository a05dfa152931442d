package planner

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/cluster"
)

// This file finds the targets that a verb can have in a space. candidateTargets lists them,
// proposals turns each into a step with the required arguments, and choices drops the steps that
// the topology or the server cannot run.

// prerequisites describes what some operator actions need beyond their kind of target. The text
// appears in error messages. Having an entry also keeps an action from being treated as one that
// can hit any node.
var prerequisites = map[string]string{
	"add-node":        "spare node",
	"create-consumer": "stream",
	"move-stream":     "stream with fewer replicas than there are nodes",
	"peer-remove":     "replicated stream with fewer replicas than there are nodes",
}

// choices returns the proposals for d that are valid for the topology and the server.
func (s Space) choices(d faults.Definition, seed uint64) []engine.StepSpec {
	return slices.DeleteFunc(s.proposals(d, seed), func(step engine.StepSpec) bool { return s.validate(d, step) != nil })
}

// Action returns a random step that applies an operator action to o, or false if there is none. An
// Object without a stream stands for the meta group.
func (s Space) Action(rng *rand.Rand, verb string, o Object) (engine.StepSpec, bool) {
	isOnObject := func(t faults.Target) bool { return t.Stream == o.Stream && t.Consumer == o.Consumer }
	// Accept an object that is not in s.Objects, except for peer-remove: the clients that create such
	// objects remove replicas themselves, and a second removal could destroy a majority.
	if s.Unlisted && o.Stream != "" && verb != "peer-remove" {
		s.Objects = []Object{o}
	}
	d, _ := faults.Lookup(verb)
	steps := slices.DeleteFunc(s.choices(d, rng.Uint64()),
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
		return fmt.Errorf("only %s takes it", needs.Only)
	case needs.System && s.NoSystem:
		return errors.New("it needs a user of the system account")
	}
	return d.Check(step.Target, step.Args, s.Topology)
}

// proposals returns one step for each candidate target of d. The steps have only their required
// arguments, and no start time or duration.
func (s Space) proposals(d faults.Definition, seed uint64) (steps []engine.StepSpec) {
	add := func(t faults.Target, format string, a ...any) {
		step := engine.StepSpec{Verb: d.Name, Target: t}
		if format != "" {
			step.Args = json.RawMessage(fmt.Sprintf(format, a...))
		}
		steps = append(steps, step)
	}
	const variants = 1000
	n := seed % variants // varies the arguments, so that a repeated action still changes something
	if d.Name == "peer-remove" && s.Retires && len(s.hubs()) > minToOutvote+1 {
		add(randomNodes(seed, s.hubs(), 1), "")
	}
	for _, o := range s.candidateTargets(d, seed) {
		hasFreeNode := o.Replicas > 0 && o.Replicas < s.largestHub()
		switch t := o.Target; d.Name {
		// A new description takes the same path as any configuration update, but does not affect what
		// the stream or consumer guarantees.
		case "edit-stream", "edit-consumer":
			add(t, `{"set":{"description":"edit %d"}}`, n)
		case "create-consumer":
			t.Consumer = fmt.Sprintf("drawn-%d", n)
			add(t, "")
		case "move-stream":
			if hasFreeNode {
				add(t, `{"from":%q}`, []faults.Role{faults.RoleLeader, faults.RoleFollower}[min(int(n%2), o.Replicas-1)])
			}
		case "peer-remove":
			if t.Role = faults.RoleReplica; hasFreeNode && o.Replicas > 1 {
				add(t, `{"stream":%q}`, t.Stream)
			}
		case "reload":
			add(t, `{"set":{"write_deadline":"%dms"}}`, 10_001+n)
		case "rollout":
			add(t, `{"keep_address":%t}`, !s.Topology.DNS)
		default:
			add(t, "")
		}
	}
	return steps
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
				all = append(all, Object{Target: on(n.ID)})
			}
		}
	case d.On == faults.OnStream || prerequisites[d.Name] != "":
		return objects(func(o Object) bool { return o.Consumer == "" })
	case d.On == faults.OnApp:
		for _, name := range s.Apps {
			all = append(all, Object{Target: faults.Target{App: name}})
		}
	case d.On == faults.OnConsumer:
		return objects(func(o Object) bool { return o.Consumer != "" })
	case d.On == faults.OnGroup:
		if all = objects(func(o Object) bool { return o.Replicas > 1 }); len(s.hubs()) > 1 {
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
func (s Space) nodeTargets(d faults.Definition, seed uint64) (all []faults.Target) {
	sites := s.victims(d)
	if len(sites) == 0 {
		return nil
	}
	rng := rand.New(rand.NewPCG(seed, 2))
	site, pool := pick(rng, sites), slices.Concat(sites...)
	var object Object
	if len(s.Objects) > 0 {
		object = pick(rng, s.Objects)
	}
	add := func(possible bool, t faults.Target) {
		if possible {
			all = append(all, t)
		}
	}
	role := func(r faults.Role) faults.Target { t := object.Target; t.Role = r; return t }
	if d.MinVictims > 1 {
		add(d.MinVictims == 2 && object.Replicas > 1, role(faults.RoleLeaderAndFollower))
		return append(all, randomNodes(seed, site, d.MinVictims))
	}
	// A role may resolve to any member, so use roles only if the fault can hit every member.
	byRole := len(s.hubs()) > 1 && len(pool) == len(s.Topology.Members())
	add(byRole && object.Stream != "", role(faults.RoleLeader))
	add(byRole, faults.Target{Role: faults.RoleLeader})
	add(byRole && object.Replicas > 1, role(faults.RoleFollower))
	add(true, randomNodes(seed, pool, 1))
	if minority := (len(site) - 1) / 2; s.QuorumLoss && !d.Has(faults.LosesData) {
		add(true, randomNodes(seed, site, len(site)/2+1))
		add(true, on(site...))
		add(minority > 1, randomNodes(seed, site, minority))
	}
	return all
}

// victims returns the nodes that a fault can hit, grouped by cluster. It omits clusters with too
// few such nodes.
func (s Space) victims(d faults.Definition) (sites [][]cluster.NodeID) {
	for _, c := range s.Topology.Clusters {
		ids := c.Members()
		if d.MinVictims <= 1 && d.Group != operatorGroup {
			ids = slices.DeleteFunc(ids, func(id cluster.NodeID) bool { return d.Check(on(id), nil, s.Topology) != nil })
		}
		if len(ids) >= max(1, d.MinVictims) {
			sites = append(sites, ids)
		}
	}
	return sites
}

// operatorGroup is the [faults.Definition] group of operator actions.
const operatorGroup = "operator"

// hubs returns the members of the clusters that are not leaf clusters. They form the meta group.
func (s Space) hubs() []cluster.NodeID {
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

// after returns the space that remains once step has run: without a deleted stream or consumer, and
// without add-node once a node has been added.
func (s Space) after(step engine.StepSpec) Space {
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
	return engine.StepSpec{Verb: "backup-stream", Target: step.Target}, d.Make != nil &&
		d.Requires(step.Target, step.Args).Backup
}

func on(ids ...cluster.NodeID) faults.Target { return faults.Target{Nodes: ids} }

// randomNodes returns a target with n of the nodes, chosen by seed and kept in their original
// order.
func randomNodes(seed uint64, ids []cluster.NodeID, n int) faults.Target {
	order := slices.Clone(ids)
	rand.New(rand.NewPCG(seed, 0)).Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
	return on(slices.DeleteFunc(slices.Clone(ids), func(id cluster.NodeID) bool {
		return !slices.Contains(order[:n], id)
	})...)
}
