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

// wants says what an action needs besides its kind of target.
var wants = map[string]string{
	"add-node":        "spare node",
	"create-consumer": "stream",
	"move-stream":     "stream with fewer replicas than there are nodes",
	"peer-remove":     "replicated stream with fewer replicas than there are nodes",
}

// choices are the proposals that the topology and the server can take.
func (s Space) choices(d faults.Definition, seed uint64) []engine.StepSpec {
	return slices.DeleteFunc(s.proposals(d, seed), func(step engine.StepSpec) bool { return s.refuses(d, step) != nil })
}

// Action draws an operator action on an object. An object without a stream stands for the meta group.
func (s Space) Action(rng *rand.Rand, verb string, o Object) (engine.StepSpec, bool) {
	about := func(t faults.Target) bool { return t.Stream == o.Stream && t.Consumer == o.Consumer }
	// Such clients remove replicas themselves. A second removal could destroy a majority.
	if s.Unlisted && o.Stream != "" && verb != "peer-remove" {
		s.Objects = []Object{o}
	}
	d, _ := faults.Lookup(verb)
	steps := slices.DeleteFunc(s.choices(d, rng.Uint64()), func(step engine.StepSpec) bool { return !about(step.Target) })
	if len(steps) == 0 {
		return engine.StepSpec{}, false
	}
	return pick(rng, steps), true
}

func (s Space) refuses(d faults.Definition, step engine.StepSpec) error {
	switch needs := d.Requires(step.Target, step.Args); {
	case needs.Only != "" && needs.Only != s.Server:
		return fmt.Errorf("only %s takes it", needs.Only)
	case needs.System && s.NoSystem:
		return errors.New("it needs a user of the system account")
	}
	return d.Check(step.Target, step.Args, s.Topology)
}

// proposals are a step for each thing that a definition may aim at. They have no parameters but
// those that they need, and no times.
func (s Space) proposals(d faults.Definition, seed uint64) (steps []engine.StepSpec) {
	add := func(t faults.Target, format string, a ...any) {
		step := engine.StepSpec{Verb: d.Name, Target: t}
		if format != "" {
			step.Args = json.RawMessage(fmt.Sprintf(format, a...))
		}
		steps = append(steps, step)
	}
	const variants = 1000
	n := seed % variants // so that each step changes something
	if d.Name == "peer-remove" && s.Retires && len(s.hubs()) > copies+1 {
		add(some(seed, s.hubs(), 1), "")
	}
	for _, o := range s.aims(d, seed) {
		roomy := o.Replicas > 0 && o.Replicas < s.largestHub()
		switch t := o.Target; d.Name {
		case "edit-stream", "edit-consumer": // it takes the way of every edit, and keeps every promise
			add(t, `{"set":{"description":"edit %d"}}`, n)
		case "create-consumer":
			t.Consumer = fmt.Sprintf("drawn-%d", n)
			add(t, "")
		case "move-stream":
			if roomy {
				add(t, `{"from":%q}`, []faults.Role{faults.RoleLeader, faults.RoleFollower}[min(int(n%2), o.Replicas-1)])
			}
		case "peer-remove":
			if t.Role = faults.RoleReplica; roomy && o.Replicas > 1 {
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

// aims lists what a definition may aim at.
func (s Space) aims(d faults.Definition, seed uint64) (all []Object) {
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
	case d.On == faults.OnStream || wants[d.Name] != "":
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
		for _, t := range s.roles(d, seed) {
			all = append(all, Object{Target: t})
		}
	}
	return all
}

// roles lists the nodes that a fault may hit, by role where the role matters. Even with QuorumLoss one
// node at most loses its data: no system survives the loss of a majority of disks.
func (s Space) roles(d faults.Definition, seed uint64) (all []faults.Target) {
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
		return append(all, some(seed, site, d.MinVictims))
	}
	byRole := len(s.hubs()) > 1 && len(pool) == len(s.Topology.Members())
	add(byRole && object.Stream != "", role(faults.RoleLeader))
	add(byRole, faults.Target{Role: faults.RoleLeader})
	add(byRole && object.Replicas > 1, role(faults.RoleFollower))
	add(true, some(seed, pool, 1))
	if minority := (len(site) - 1) / 2; s.QuorumLoss && !d.Has(faults.LosesData) {
		add(true, some(seed, site, len(site)/2+1))
		add(true, on(site...))
		add(minority > 1, some(seed, site, minority))
	}
	return all
}

// victims lists the nodes that a fault can hit, cluster by cluster.
func (s Space) victims(d faults.Definition) (sites [][]cluster.NodeID) {
	for _, c := range s.Topology.Clusters {
		ids := c.Members()
		if d.MinVictims <= 1 && d.Group != operator {
			ids = slices.DeleteFunc(ids, func(id cluster.NodeID) bool { return d.Check(on(id), nil, s.Topology) != nil })
		}
		if len(ids) >= max(1, d.MinVictims) {
			sites = append(sites, ids)
		}
	}
	return sites
}

// operator is the group of operator actions.
const operator = "operator"

// hubs lists the members of the meta group.
func (s Space) hubs() []cluster.NodeID {
	return cluster.Topology{Clusters: s.Topology.Hubs()}.Members()
}

// largestHub counts the members of the largest cluster that is no leaf. A stream's replicas stay in one.
func (s Space) largestHub() (most int) {
	for _, site := range s.Topology.Hubs() {
		most = max(most, len(site.Members()))
	}
	return most
}

// after returns the space without what a step has used up.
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

// backupFor returns the step that must come before this one, if it needs a backup.
func backupFor(step engine.StepSpec) (backup engine.StepSpec, needed bool) {
	d, _ := faults.Lookup(step.Verb)
	return engine.StepSpec{Verb: "backup-stream", Target: step.Target}, d.Make != nil &&
		d.Requires(step.Target, step.Args).Backup
}

func on(ids ...cluster.NodeID) faults.Target { return faults.Target{Nodes: ids} }

// some aims at n of the nodes.
func some(seed uint64, ids []cluster.NodeID, n int) faults.Target {
	mixed := slices.Clone(ids)
	rand.New(rand.NewPCG(seed, 0)).Shuffle(len(mixed), func(i, j int) { mixed[i], mixed[j] = mixed[j], mixed[i] })
	return on(slices.DeleteFunc(slices.Clone(ids), func(id cluster.NodeID) bool {
		return !slices.Contains(mixed[:n], id)
	})...)
}
