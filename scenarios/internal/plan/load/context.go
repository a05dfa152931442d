package load

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/unibus/unibus/scenarios/internal/base/subject"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// This file resolves a spec against the rest of the plan: which account and JetStream domain it
// works in, which of the user's streams it refers to, and which other specs share that stream.
//
// A spec is a plan's entry for one workload: Do names the workload, To its target, and From the place (a cluster or a
// node) that its clients connect to. The receiver, a call, is one spec together with the plan and all other specs.
//
// A user's stream is one that the plan declares in Context.Objects. A stream name is unique only within an account and
// a domain, so a name alone can match several of the user's streams.

// account returns the clients' account, under the name that the nodes use.
func (c *specBuilder) account() string { return c.accountName(c.Account) }

// accountName returns account, or the default account if it is "".
func (c *specBuilder) accountName(account string) string {
	return cmp.Or(account, c.Context.Account, cluster.DefaultAccount)
}

// Places returns, for each spec, the cluster or node at which its stream is created. "" means the
// first cluster.
func Places(specs []Spec, ctx Context) (places []string) {
	specs = withDefaults(specs)
	for i, s := range specs {
		places = append(places, (&specBuilder{Spec: s, Context: ctx, all: specs, index: i}).streamLocation())
	}
	return places
}

// streamLocation returns the cluster or node at which the spec's stream is created.
func (c *specBuilder) streamLocation() string {
	if o := c.userStream(c.Stream()); o != nil {
		return c.placeOf(*o)
	}
	if writers := c.writers(); len(writers) > 0 { // the first writer creates the stream
		return c.all[writers[0]].From
	}
	return c.From
}

func (c *specBuilder) placeOf(o workload.Object) string {
	o, _ = o.PlacedIn(c.topology())
	return o.Cluster
}

// homeCluster returns the cluster that hosts the target's stream.
func (c *specBuilder) homeCluster() cluster.Site {
	return HomeCluster(c.topology(), c.streamLocation())
}

// HomeCluster returns the cluster whose JetStream serves clients connected to place. A leaf cluster
// without JetStream is served by the cluster that it connects to. For "" or an unknown place, HomeCluster
// returns the first cluster that is not a leaf.
func HomeCluster(t cluster.Topology, place string) cluster.Site {
	site, ok := siteOf(t, place)
	for ok && !site.HasJetStream() {
		site, ok = t.Site(site.LeafOf)
	}
	if !ok {
		return t.Hubs()[0]
	}
	return site
}

func (c *specBuilder) domainOf(o workload.Object) string {
	return HomeCluster(c.topology(), c.placeOf(o)).Domain
}

// replicaNames returns the names under which the history records the replicas of the given streams,
// which must be in the target's account and domain.
func (c *specBuilder) replicaNames(streams ...string) (names []string) {
	domain := observe.Domain(c.topology(), c.homeCluster().Nodes[0].ID)
	for _, s := range streams {
		names = append(names, observe.InDomain(c.account()+"/"+s, domain))
	}
	return names
}

// scope returns where the clients connect, and which account and domain they use. If From is not
// set and the stream is on a leaf cluster, they connect to that cluster.
func (c *specBuilder) scope() workload.Scope {
	s := workload.Scope{At: c.From}
	home := c.homeCluster()
	if c.account() != c.accountName("") { // a scope leaves the default account empty
		s.Account = c.Account
	}
	if from, _ := siteOf(c.topology(), c.From); c.From == "" && home.LeafOf != "" {
		s.At = home.Name
	} else if c.From != "" && from.Domain != home.Domain {
		s.Domain = home.Domain // the clients reach the stream from another domain
	}
	return s
}

// userStream returns the user's stream of that name in the clients' account, or nil. If several
// domains have such a stream, it prefers those that the workload can use, and among them the stream
// in the clients' domain.
func (c *specBuilder) userStream(stream string) *workload.Object {
	all := c.userStreamsNamed(stream)
	usable := slices.DeleteFunc(slices.Clone(all), func(o workload.Object) bool { return !c.canUse(o) })
	if len(usable) > 0 {
		all = usable
	}
	if len(all) == 0 {
		return nil
	}
	for i, o := range all {
		if c.From != "" && c.domainOf(o) == HomeCluster(c.topology(), c.From).Domain {
			return &all[i]
		}
	}
	return &all[0]
}

// userStreamsNamed returns the user's streams of that name in the clients' account, from all
// domains.
func (c *specBuilder) userStreamsNamed(stream string) []workload.Object {
	return slices.DeleteFunc(slices.Clone(c.Context.Objects), func(o workload.Object) bool {
		return o.Stream != stream || o.StreamConfig == nil || c.accountName(o.Account) != c.account()
	})
}

// canUse reports whether the workload can work on stream. A consumer workload needs its consumer
// there, and a writer cannot use a mirror or sourcing stream that has no subjects.
func (c *specBuilder) canUse(stream workload.Object) bool {
	definition, _ := Lookup(c.Do)
	if definition.To != ToConsumer {
		return definition.Has(ReadOnly) || len(stream.Origins()) == 0 || len(stream.Subjects) > 0
	}
	return c.consumerOf(stream) != nil
}

// consumerOf returns the user's consumer that the spec targets on stream, or nil.
func (c *specBuilder) consumerOf(stream workload.Object) *workload.Object {
	at := slices.IndexFunc(c.Context.Objects, func(o workload.Object) bool {
		return o.ConsumerConfig != nil && o.Stream+"/"+ConsumerName(o) == c.To &&
			c.accountName(o.Account) == c.account() && c.domainOf(o) == c.domainOf(stream)
	})
	if at < 0 {
		return nil
	}
	return &c.Context.Objects[at]
}

// copyingStreams returns the user's streams that mirror or source the target.
func (c *specBuilder) copyingStreams() []workload.Object {
	return slices.DeleteFunc(slices.Clone(c.Context.Objects), func(o workload.Object) bool { return !o.Copies(c.To) })
}

// scopeOf returns the scope in which clients can reach one of the user's streams.
func (c *specBuilder) scopeOf(o workload.Object) workload.Scope {
	return (&specBuilder{Spec: Spec{Do: Publish, To: o.Stream, Account: o.Account}, Context: c.Context}).scope()
}

// writers returns the indexes in c.all of the specs that write to this spec's stream, including
// this spec if it writes.
func (c *specBuilder) writers() (indexes []int) {
	stream := c.Stream()
	for i, s := range c.all {
		if d, _ := Lookup(s.Do); stream != "" && !d.Has(ReadOnly) && d.stream(s.To) == stream {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// checkSharing returns an error if the spec conflicts with the plan or with an earlier spec. For
// example, a reader needs something to create its stream, and two writers must not share a stream
// if their checkers would mistake each other's messages for corruption.
// d is the definition of the spec's workload, and d.To is the kind of target that it takes.
func (c *specBuilder) checkSharing(d Definition) error {
	writers := c.writers()
	if d.Has(ReadOnly) && len(writers) == 0 && c.userStream(c.Stream()) == nil {
		return fmt.Errorf("nothing creates the %s: add it to 'streams', or add a workload that writes to it", d.To)
	}
	worksOnUserStream := d.acceptsUserStream
	if !worksOnUserStream && c.userStream(c.Stream()) != nil {
		return fmt.Errorf("the workload creates its %s with its own settings: choose a name that the file does not declare",
			d.To)
	}
	again := slices.ContainsFunc(c.all[:c.index], func(s Spec) bool { return s.Do == c.Do && s.To == c.To })
	if again && (d.To == ToNothing || d.To == ToPrefix) {
		return errors.New("the workload is in the list twice: remove one entry")
	}
	for _, i := range writers {
		if other := c.all[i]; !d.Has(ReadOnly) && i < c.index && !canShareStream(other.Do, c.Do) {
			return fmt.Errorf("%s writes there too, and would not recognize these messages: give each workload its own target",
				other.Do)
		}
	}
	return nil
}

// checkNameClash rejects workloads on two different streams of the same name, because the history
// records their operations without account or domain. The consume workload is exempt, because its
// records identify the stream fully.
func (c *specBuilder) checkNameClash(d Definition) error {
	if c.Stream() == "" || d.To == ToConsumer {
		return nil
	}
	for i, s := range c.all[:c.index] {
		switch other := (&specBuilder{Spec: s, Context: c.Context, all: c.all, index: i}); {
		case s.Do == Consume || s.Stream() != c.Stream():
		case other.account() != c.account():
			return errors.New("a workload in another account has a target of the same name: rename one")
		case other.homeCluster().Domain != c.homeCluster().Domain:
			return errors.New("a workload in another domain has a target of the same name: rename one")
		}
	}
	own := c.userStream(c.Stream())
	for _, o := range c.userStreamsNamed(c.Stream()) {
		if !d.Has(ReadOnly) && c.domainOf(o) != c.domainOf(*own) && subject.Overlap(o.Subjects, own.Subjects) {
			return errors.New("a stream in another domain has the same name and subjects, so no client can tell " +
				"which one acknowledges: rename one")
		}
	}
	return nil
}

// canShareStream reports whether two workloads can write to the same stream.
func canShareStream(a, b string) bool {
	publishers := []string{Publish, Fill}
	return slices.Contains(publishers, a) && slices.Contains(publishers, b) ||
		a == b && slices.Contains([]string{KeyValue, Append, Schedule, WorkQueue}, a)
}
