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

// A plan describes one test: a topology, streams and consumers, workloads (groups of test clients), and steps such as
// faults. This file derives what a plan only implies: the server kind, the full topology, the accounts and builds in
// use, and the streams and consumers that steps can target.
//
// In the code, an object is a stream or a consumer, a load is an instantiated workload, and a cluster.Site is one NATS
// cluster of the topology.

// ServerKind returns the kind of server that the plan requires, or "" if any kind will do.
func (p Plan) ServerKind() cluster.Kind {
	switch name := cluster.Kind(filepath.Base(p.Server)); {
	case p.Kind != "":
		return p.Kind
	case p.Mutant != "" || name.Server().HasControlAPI(): // only membershipd has mutants and a control API
		return engine.DefaultKind
	case p.Server != "" || p.Config != nil:
		return cluster.NATSServer
	}
	return ""
}

// account returns the name, in the server's configuration, of the clients' default account.
func (p Plan) account() string { return cluster.Spec{Config: p.Config}.Account() }

// verbs returns the verbs (names of faults and operator actions) to pick from. r may be nil.
func (r *Random) verbs() []string {
	switch {
	case r == nil:
		return nil
	case len(r.Verbs) > 0:
		return r.Verbs
	}
	return []string{"kill", "stop", "pause", "restart"}
}

// explicitSteps returns the plan's steps, or the faults of its script. It excludes random steps.
func (p Plan) explicitSteps() []engine.StepSpec {
	if p.Script != nil {
		return p.Script.Faults()
	}
	return slices.Clone(p.Steps)
}

// possibleSteps returns the explicit steps, followed by a placeholder step for each verb that may be picked at random.
func (p Plan) possibleSteps() []engine.StepSpec {
	all := p.explicitSteps()
	for _, verb := range p.Random.verbs() {
		all = append(all, engine.StepSpec{Verb: verb})
	}
	return all
}

// requirementsOf returns what a step requires of the server and of earlier steps. The result is zero for the engine's
// own verbs, which are not in the fault catalogue.
func requirementsOf(s engine.StepSpec) faults.Requirements {
	if d, ok := faults.Lookup(s.Verb); ok {
		return d.Requires(s.Target, s.Args)
	}
	return faults.Requirements{}
}

// neededCapabilities returns the backend capabilities that a step needs.
func neededCapabilities(s engine.StepSpec) []cluster.Capability {
	if d, ok := faults.Lookup(s.Verb); ok {
		hasTarget := s.Target.String() != ""
		if capabilities := d.NeedsFor(s.Target, s.Args); len(capabilities) > 0 || hasTarget {
			return capabilities
		}
		// The placeholder for a random step has no target or parameters, which may be invalid, so use the defaults.
		return d.Needs()
	}
	return nil
}

// Layout returns the topology extended with what the steps require: spare nodes for them to add, and DNS.
func (p Plan) Layout() cluster.Topology {
	t := cloneTopology(p.Topology.OrDefault())
	for _, s := range p.possibleSteps() {
		r := requirementsOf(s)
		t.DNS = t.DNS || r.DNS
		// A new node joins the cluster that the step names, or else the first cluster.
		at := max(0, slices.IndexFunc(t.Clusters, func(c cluster.Site) bool { return c.Name == s.Target.Cluster }))
		addedNodes := r.Nodes
		for _, id := range addedNodes {
			if _, known := t.Node(id); !known {
				t.Clusters[at].Nodes = append(t.Clusters[at].Nodes, cluster.NodeSpec{ID: id, Spare: true})
			}
		}
	}
	return t
}

// cloneTopology copies t deeply enough that its clusters and nodes can be modified.
func cloneTopology(t cluster.Topology) cluster.Topology {
	t.Clusters = slices.Clone(t.Clusters)
	for i := range t.Clusters {
		t.Clusters[i].Nodes = slices.Clone(t.Clusters[i].Nodes)
	}
	return t
}

// builds returns the builds that nodes and steps refer to.
func (p Plan) builds() (all []string) {
	for _, n := range p.Topology.Nodes() {
		all = append(all, n.Build)
	}
	for _, s := range p.explicitSteps() {
		all = append(all, requirementsOf(s).Builds...)
	}
	return distinct(all)
}

// accounts returns the accounts, other than the default account, that objects, workloads or script steps use.
func (p Plan) accounts(loads load.Set) (all []string) {
	for _, o := range p.Objects {
		all = append(all, o.Account)
	}
	for _, l := range loads {
		all = append(all, l.Account)
		all = append(all, l.Accounts...)
	}
	if p.Script != nil {
		for _, s := range p.Script.Steps {
			all = append(all, s.Account)
		}
	}
	return slices.DeleteFunc(distinct(all), func(name string) bool { return name == p.account() })
}

// distinct returns words sorted, without duplicates and empty strings.
func distinct[S ~string](words []S) []S {
	words = slices.Compact(slices.Sorted(slices.Values(words)))
	return slices.DeleteFunc(words, func(s S) bool { return s == "" })
}

// loads instantiates the plan's workloads. Every call creates new clients.
func (p Plan) loads(kind cluster.Kind) (load.Set, error) {
	// FromPlan keeps a simulation from lowering the rates that the plan states.
	return load.Make(p.workloads(), load.Context{Kind: kind, Topology: p.Layout(), Account: p.account(),
		Objects: p.Objects, Steps: p.Steps, App: p.App != nil, FromPlan: true})
}

// workloads returns the plan's workloads, with the readers that the plan's consumers need added.
func (p Plan) workloads() []load.Spec {
	return load.WithReaders(load.WithUserConsumers(p.Workloads, p.Objects),
		load.Context{Topology: p.Topology, Account: p.account(), Objects: p.Objects, App: p.App != nil})
}

// promises returns the input from which package promise derives the claims about the plan's streams and consumers.
func (p Plan) promises() promise.Promises {
	return promise.Promises{Objects: p.Objects, Workloads: p.workloads(), Steps: p.Steps, Topology: p.Layout(),
		Account: p.account(), App: p.App != nil, AllowLoss: p.Checks.AllowLoss,
		DeliveryGap:     time.Duration(p.Checks.LongestDeliveryGap),
		FailedPublishes: p.Checks.FailedPublishes, CopiesComplete: p.Checks.CopiesComplete}
}

// targets returns the streams and consumers that exist once the clients have started, each with its account and, if it
// is on a leaf, its JetStream domain.
func (p Plan) targets(loads load.Set) []planner.Object {
	list := targetList{topology: p.Layout()}
	for _, o := range p.Objects {
		list.add(objectPath(o), cmp.Or(o.Account, p.account()), o.Cluster, o.Replicas)
	}
	const defaultReplicas = 0
	for _, l := range loads {
		for _, path := range l.Creates {
			isListedStream := slices.ContainsFunc(list.objects, func(o planner.Object) bool { return o.Stream == path })
			if !isListedStream {
				list.add(path, cmp.Or(l.Account, p.account()), l.From, defaultReplicas)
			}
		}
	}
	return list.objects
}

// A targetList collects streams and consumers without duplicates.
type targetList struct {
	topology cluster.Topology
	objects  []planner.Object
}

// add adds the object with the given path, STREAM or STREAM/consumer, which is created at place, a cluster or a node.
// If place is "" and the object's stream is in the list already, the object inherits that stream's domain and, if
// replicas is 0, its replica count. Otherwise "" and 0 select the defaults.
func (l *targetList) add(path, account, place string, replicas int) {
	t := faults.Target{Account: account}
	t.Stream, t.Consumer, _ = strings.Cut(path, "/")
	at := slices.IndexFunc(l.objects, func(o planner.Object) bool { return o.Stream == t.Stream && o.Account == account })
	if at >= 0 && place == "" {
		stream := l.objects[at]
		t.Domain = stream.Domain
		replicas = cmp.Or(replicas, stream.Replicas)
	} else {
		domain, clusterSize := jetStreamHome(l.topology, place)
		t.Domain = domain
		replicas = cmp.Or(replicas, min(cluster.DefaultSize, clusterSize))
	}
	if !slices.ContainsFunc(l.objects, func(o planner.Object) bool { return o.Group() == t.Group() }) {
		l.objects = append(l.objects, planner.Object{Target: t, Replicas: replicas})
	}
}

// jetStreamHome returns where a client that is connected to place, a cluster or a node, creates its streams: the
// JetStream domain, which is "" except on a leaf, and the number of nodes in that cluster. A leaf without JetStream
// uses the cluster that it is attached to.
func jetStreamHome(top cluster.Topology, place string) (domain string, size int) {
	site, ok := top.Site(place)
	if !ok {
		site, ok = top.SiteOf(cluster.NodeID(place))
	}
	for ok && !site.HasJetStream() {
		site, ok = top.Site(site.LeafOf)
	}
	if !ok {
		site = top.Hubs()[0] // the first cluster that is not a leaf
	}
	if site.LeafOf == "" {
		return "", len(site.Members())
	}
	return site.Domain, len(site.Members())
}

// matchingStreams returns the streams among objects that t may refer to.
func matchingStreams(t faults.Target, objects []planner.Object) []planner.Object {
	return slices.DeleteFunc(slices.Clone(objects), func(o planner.Object) bool {
		otherAccount := t.Account != "" && o.Account != t.Account
		otherDomain := (t.Domain != "" || t.Cluster != "") && o.Domain != t.Domain
		return o.Stream != t.Stream || o.Consumer != "" || otherAccount || otherDomain
	})
}

// qualifiedSteps returns the steps with the account and domain of their target stream filled in. If several streams
// match, a step refers to the first match in the default account, or else to the first match.
func (p Plan) qualifiedSteps(objects []planner.Object) []engine.StepSpec {
	steps := slices.Clone(p.Steps)
	for i := range steps {
		t := &steps[i].Target
		found := matchingStreams(*t, objects)
		if len(found) == 0 {
			continue
		}
		o := found[0]
		if at := slices.IndexFunc(found, func(o planner.Object) bool { return o.Account == p.account() }); at >= 0 {
			o = found[at]
		}
		t.Domain = o.Domain
		// Leave the account implicit only for an unambiguous stream in the default account.
		if len(found) > 1 || o.Account != p.account() {
			t.Account = o.Account
		}
	}
	return steps
}

// randomSpace returns the choices from which the planner picks random steps.
func (p Plan) randomSpace(kind cluster.Kind, loads load.Set) planner.Space {
	return planner.Space{Topology: p.Layout(), Server: kind, Verbs: p.Random.verbs(), Objects: p.targets(loads),
		Apps: p.Instances(), Converge: true} // wait for convergence after every fault
}

// Instances returns the names of all application instances.
func (p Plan) Instances() (names []string) {
	if p.App != nil {
		names, _ = p.App.SelectInstances("") // this target is always valid
	}
	return names
}

// ForRun returns the plan for one particular run, with the random steps picked from the run's seed and every target
// fully qualified.
func (p Plan) ForRun(run *engine.Plan) Plan {
	loads, _ := p.loads(run.Kind) // Check has reported any error
	steps := p.qualifiedSteps(p.targets(loads))
	p.Topology = p.Layout()
	p.Steps = steps
	if p.Random != nil {
		drawn := p.randomSpace(run.Kind, loads).Sequence(run.Seed, time.Duration(p.Random.For))
		for i := range drawn {
			drawn[i].Number += len(p.Steps) // labels contain the number, and must be unique
		}
		p.Steps = append(p.Steps, drawn.Steps()...)
	}
	p.Random = nil
	return p
}
