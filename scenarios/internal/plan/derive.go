package plan

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/internal/plan/planner"
	"github.com/unibus/unibus/scenarios/internal/plan/promise"
	"github.com/unibus/unibus/sut/cluster"
)

// ServerKind is the kind of build that the plan is for, or "" for any.
func (p Plan) ServerKind() cluster.Kind {
	switch name := cluster.Kind(filepath.Base(p.Server)); {
	case p.Kind != "":
		return p.Kind
	case p.Mutant != "" || name.Server().HasControlAPI():
		return engine.DefaultKind
	case p.Server != "" || p.Config != nil:
		return cluster.NATSServer
	}
	return ""
}

// account is the usual one of the clients, as nodes name it.
func (p Plan) account() string { return cluster.Spec{Config: p.Config}.Account() }

func (r *Random) verbs() []string {
	switch {
	case r == nil:
		return nil
	case len(r.Verbs) > 0:
		return r.Verbs
	}
	return []string{"kill", "stop", "pause", "restart"}
}

// given lists the steps, or the faults of the script.
func (p Plan) given() []engine.StepSpec {
	if p.Script != nil {
		return p.Script.Faults()
	}
	return slices.Clone(p.Steps)
}

// possible lists the steps, and then one of each verb that may be drawn.
func (p Plan) possible() []engine.StepSpec {
	all := p.given()
	for _, verb := range p.Random.verbs() {
		all = append(all, engine.StepSpec{Verb: verb})
	}
	return all
}

// requires is zero for the engine's own verbs.
func requires(s engine.StepSpec) faults.Requirements {
	if d, ok := faults.Lookup(s.Verb); ok {
		return d.Requires(s.Target, s.Args)
	}
	return faults.Requirements{}
}

// needs lists what a backend must be able to do for a step.
func needs(s engine.StepSpec) []cluster.Capability {
	if d, ok := faults.Lookup(s.Verb); ok {
		if all := d.NeedsFor(s.Target, s.Args); len(all) > 0 || s.Target.String() != "" {
			return all
		}
		return d.Needs()
	}
	return nil
}

// Layout is the topology with what the steps require: spare nodes that they add, and DNS.
func (p Plan) Layout() cluster.Topology {
	t := clone(cluster.Spec{Topology: p.Topology}.Layout())
	for _, s := range p.possible() {
		r := requires(s)
		t.DNS = t.DNS || r.DNS
		at := max(0, slices.IndexFunc(t.Clusters, func(c cluster.Site) bool { return c.Name == s.Target.Cluster }))
		for _, id := range r.Nodes {
			if _, known := t.Node(id); !known {
				t.Clusters[at].Nodes = append(t.Clusters[at].Nodes, cluster.NodeSpec{ID: id, Spare: true})
			}
		}
	}
	return t
}

func clone(t cluster.Topology) cluster.Topology {
	t.Clusters = slices.Clone(t.Clusters)
	for i := range t.Clusters {
		t.Clusters[i].Nodes = slices.Clone(t.Clusters[i].Nodes)
	}
	return t
}

// builds lists the builds that nodes and steps name.
func (p Plan) builds() (all []string) {
	for _, n := range p.Topology.Nodes() {
		all = append(all, n.Build)
	}
	for _, s := range p.given() {
		all = append(all, requires(s).Builds...)
	}
	return distinct(all)
}

// accounts lists those besides the usual one in which clients or steps work.
func (p Plan) accounts(loads load.Set) (all []string) {
	for _, o := range p.Objects {
		all = append(all, o.Account)
	}
	for _, l := range loads {
		all = append(append(all, l.Account), l.Accounts...)
	}
	if p.Script != nil {
		for _, s := range p.Script.Steps {
			all = append(all, s.Account)
		}
	}
	return slices.DeleteFunc(distinct(all), func(name string) bool { return name == p.account() })
}

// distinct sorts words, and drops repeated and empty ones.
func distinct[S ~string](words []S) []S {
	words = slices.Compact(slices.Sorted(slices.Values(words)))
	return slices.DeleteFunc(words, func(s S) bool { return s == "" })
}

// loads makes new clients.
func (p Plan) loads(kind cluster.Kind) (load.Set, error) {
	return load.Make(p.workloads(), load.Context{Kind: kind, Topology: p.Layout(), Account: p.account(),
		Objects: p.Objects, Steps: p.Steps, App: p.App != nil, Stated: true})
}

func (p Plan) workloads() []load.Spec {
	return load.WithReaders(load.WithOwnConsumers(p.Workloads, p.Objects),
		load.Context{Topology: p.Topology, Account: p.account(), Objects: p.Objects, App: p.App != nil})
}

func (p Plan) promises() promise.Promises {
	return promise.Promises{Objects: p.Objects, Workloads: p.workloads(), Steps: p.Steps, Topology: p.Layout(),
		Account: p.account(), App: p.App != nil, AllowLoss: p.Checks.AllowLoss,
		DeliveryGap:     time.Duration(p.Checks.LongestDeliveryGap),
		FailedPublishes: p.Checks.FailedPublishes, CopiesComplete: p.Checks.CopiesComplete}
}

// targets lists the streams and consumers that exist once the clients have started. Each has its
// account, and the domain of a leaf.
func (p Plan) targets(loads load.Set) (all []planner.Object) {
	top := p.Layout()
	add := func(name, account, place string, replicas int) {
		t := faults.Target{Account: cmp.Or(account, p.account())}
		t.Stream, t.Consumer, _ = strings.Cut(name, "/")
		at := slices.IndexFunc(all, func(o planner.Object) bool { return o.Stream == t.Stream && o.Account == t.Account })
		if at >= 0 && place == "" {
			t.Domain, replicas = all[at].Domain, cmp.Or(replicas, all[at].Replicas)
		} else {
			var size int
			t.Domain, size = home(top, place)
			replicas = cmp.Or(replicas, min(cluster.DefaultSize, size))
		}
		if !slices.ContainsFunc(all, func(o planner.Object) bool { return o.Group() == t.Group() }) {
			all = append(all, planner.Object{Target: t, Replicas: replicas})
		}
	}
	for _, o := range p.Objects {
		add(nameOf(o), o.Account, o.Cluster, o.Replicas)
	}
	for _, l := range loads {
		for _, name := range l.Creates {
			if !slices.ContainsFunc(all, func(o planner.Object) bool { return o.Stream == name }) {
				add(name, l.Account, l.From, 0)
			}
		}
	}
	return all
}

// home returns where clients at a cluster or a node create their streams: the domain of a leaf or
// "", and the number of its nodes.
func home(top cluster.Topology, place string) (domain string, size int) {
	site, ok := top.Site(place)
	if !ok {
		site, ok = top.SiteOf(cluster.NodeID(place))
	}
	for ok && !site.HasJetStream() {
		site, ok = top.Site(site.LeafOf)
	}
	if !ok {
		site = top.Hubs()[0]
	}
	if site.LeafOf == "" {
		return "", len(site.Members())
	}
	return site.Domain, len(site.Members())
}

// matching lists those of the objects that a target may mean.
func matching(t faults.Target, objects []planner.Object) []planner.Object {
	return slices.DeleteFunc(slices.Clone(objects), func(o planner.Object) bool {
		otherAccount := t.Account != "" && o.Account != t.Account
		otherDomain := (t.Domain != "" || t.Cluster != "") && o.Domain != t.Domain
		return o.Stream != t.Stream || o.Consumer != "" || otherAccount || otherDomain
	})
}

// aimed gives the account and the domain of its stream to each step that does not name them. Of
// several streams with one name, a step means the first one in the usual account.
func (p Plan) aimed(objects []planner.Object) []engine.StepSpec {
	steps := slices.Clone(p.Steps)
	for i := range steps {
		t := &steps[i].Target
		found := matching(*t, objects)
		if len(found) == 0 {
			continue
		}
		o := found[max(0, slices.IndexFunc(found, func(o planner.Object) bool { return o.Account == p.account() }))]
		if t.Domain = o.Domain; len(found) > 1 || o.Account != p.account() {
			t.Account = o.Account
		}
	}
	return steps
}

func (p Plan) space(kind cluster.Kind, loads load.Set) planner.Space {
	return planner.Space{Topology: p.Layout(), Server: kind, Verbs: p.Random.verbs(), Objects: p.targets(loads),
		Apps: p.Instances(), Converge: true}
}

// Instances names those of all applications.
func (p Plan) Instances() (names []string) {
	if p.App != nil {
		names, _ = p.App.Select("") // this target is always valid
	}
	return names
}

// Drawn returns the plan of one run: random steps are drawn, and every target is complete.
func (p Plan) Drawn(run *engine.Plan) Plan {
	loads, _ := p.loads(run.Kind) // Check reports it
	p.Topology, p.Steps = p.Layout(), p.aimed(p.targets(loads))
	if p.Random != nil {
		drawn := p.space(run.Kind, loads).Sequence(run.Seed, time.Duration(p.Random.For))
		for i := range drawn {
			drawn[i].Number += len(p.Steps) // labels have the number, and no two may be equal
		}
		p.Steps = append(p.Steps, drawn.Steps()...)
	}
	p.Random = nil
	return p
}
