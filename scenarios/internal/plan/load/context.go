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

// This file resolves a spec, a plan's entry for one workload, against the rest of the plan: which account and JetStream
// domain it works in, which stream it refers to, and which other specs share that stream. For example,
// {do: publish, to: ORDERS, from: shop} publishes to ORDERS from clients that are connected to the cluster shop. A
// specBuilder embeds the spec: b.Do names the workload, b.To is its target, and b.Stream() is the stream behind that
// target, such as KV_USERS for the bucket USERS. A place is the name of a cluster or a node.
//
// The plan may declare ORDERS itself (a "user's stream"), even several times, because a stream name is unique only
// within an account and a domain. A workload that picked the wrong stream, or shared a stream with a writer that its
// checker does not know, would report lost or foreign messages on a correct server.

// account returns the clients' account, under the name that the nodes use.
func (b *specBuilder) account() string { return b.accountName(b.Account) }

// accountName returns account, or the default account if it is "".
func (b *specBuilder) accountName(account string) string {
	return cmp.Or(account, b.Context.Account, cluster.DefaultAccount)
}

func (b *specBuilder) isDefaultAccount(account string) bool {
	return b.accountName(account) == b.accountName("")
}

// Places returns, for each spec, the cluster or node at which its stream is created. "" means the
// first cluster.
func Places(specs []Spec, ctx Context) (places []string) {
	specs = withDefaults(specs)
	for i := range specs {
		places = append(places, newSpecBuilder(specs, i, ctx).streamLocation())
	}
	return places
}

// streamLocation returns the cluster or node at which the spec's stream is created.
func (b *specBuilder) streamLocation() string {
	if o := b.userStream(b.Stream()); o != nil {
		return b.placeOf(*o)
	}
	if writers := b.writers(); len(writers) > 0 { // the first writer creates the stream
		return writers[0].From
	}
	return b.From
}

// placeOf returns the cluster that a user's stream or consumer is placed in, or "" for the first cluster.
func (b *specBuilder) placeOf(o workload.Object) string {
	o, _ = o.PlacedIn(b.topology())
	return o.Cluster
}

// homeCluster returns the cluster that hosts the target's stream.
func (b *specBuilder) homeCluster() cluster.Site {
	return HomeCluster(b.topology(), b.streamLocation())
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

func (b *specBuilder) domainOf(o workload.Object) string {
	return HomeCluster(b.topology(), b.placeOf(o)).Domain
}

// replicaNames returns the names under which the history records the replicas of the given streams,
// which must be in the target's account and domain.
func (b *specBuilder) replicaNames(streams ...string) (names []string) {
	domain := observe.Domain(b.topology(), b.homeCluster().Nodes[0].ID)
	for _, s := range streams {
		names = append(names, observe.InDomain(b.account()+"/"+s, domain))
	}
	return names
}

// scope returns where the clients connect, and which account and domain they use. If From is not
// set and the stream is on a leaf cluster, they connect to that cluster.
func (b *specBuilder) scope() workload.Scope {
	scope := workload.Scope{At: b.From}
	if !b.isDefaultAccount(b.Account) { // a scope leaves the default account empty
		scope.Account = b.Account
	}
	home := b.homeCluster()
	if b.From == "" {
		if isLeaf := home.LeafOf != ""; isLeaf {
			scope.At = home.Name
		}
		return scope
	}
	if clientSite, _ := siteOf(b.topology(), b.From); clientSite.Domain != home.Domain {
		scope.Domain = home.Domain // the clients reach the stream from another domain
	}
	return scope
}

// userStream returns the user's stream of that name in the clients' account, or nil. If several
// domains have such a stream, it prefers those that the workload can use, and among them the stream
// in the clients' domain.
func (b *specBuilder) userStream(name string) *workload.Object {
	candidates := b.userStreamsNamed(name)
	usable := slices.DeleteFunc(slices.Clone(candidates), func(o workload.Object) bool { return !b.canUse(o) })
	if len(usable) > 0 {
		candidates = usable
	}
	if len(candidates) == 0 {
		return nil
	}
	for i, stream := range candidates {
		if b.From != "" && b.domainOf(stream) == HomeCluster(b.topology(), b.From).Domain {
			return &candidates[i]
		}
	}
	return &candidates[0]
}

// userStreamsNamed returns the user's streams of that name in the clients' account, from all
// domains.
func (b *specBuilder) userStreamsNamed(stream string) []workload.Object {
	return slices.DeleteFunc(slices.Clone(b.Context.Objects), func(o workload.Object) bool {
		return o.Stream != stream || o.StreamConfig == nil || b.accountName(o.Account) != b.account()
	})
}

// canUse reports whether the workload can work on stream. A consumer workload needs its consumer
// there, and a writer cannot use a mirror or sourcing stream that has no subjects.
func (b *specBuilder) canUse(stream workload.Object) bool {
	definition, _ := Lookup(b.Do)
	if targetKind := definition.To; targetKind == ToConsumer {
		return b.consumerOf(stream) != nil
	}
	takesPublishes := len(stream.Origins()) == 0 || len(stream.Subjects) > 0
	return definition.Has(ReadOnly) || takesPublishes
}

// userConsumer returns the user's consumer that the spec targets, or nil.
func (b *specBuilder) userConsumer() *workload.Object {
	stream := cmp.Or(b.userStream(b.Stream()), &workload.Object{}) // empty if the plan does not declare it
	return b.consumerOf(*stream)
}

// consumerOf returns the user's consumer that the spec targets on stream, or nil.
func (b *specBuilder) consumerOf(stream workload.Object) *workload.Object {
	at := slices.IndexFunc(b.Context.Objects, func(o workload.Object) bool {
		return o.ConsumerConfig != nil && o.Stream+"/"+ConsumerName(o) == b.To &&
			b.accountName(o.Account) == b.account() && b.domainOf(o) == b.domainOf(stream)
	})
	if at < 0 {
		return nil
	}
	return &b.Context.Objects[at]
}

// copyingStreams returns the user's streams that mirror or source the target.
func (b *specBuilder) copyingStreams() []workload.Object {
	return slices.DeleteFunc(slices.Clone(b.Context.Objects), func(o workload.Object) bool { return !o.Copies(b.To) })
}

// scopeOf returns the scope in which clients can reach one of the user's streams.
func (b *specBuilder) scopeOf(o workload.Object) workload.Scope {
	return (&specBuilder{Spec: Spec{Do: Publish, To: o.Stream, Account: o.Account}, Context: b.Context}).scope()
}

// earlierSpecs returns the specs that precede this spec in the plan.
func (b *specBuilder) earlierSpecs() []Spec { return b.allSpecs[:b.index] }

// writers returns the specs that write to this spec's stream, in plan order. That includes this spec if it writes.
func (b *specBuilder) writers() []Spec { return writersOf(b.Stream(), b.allSpecs) }

func writersOf(stream string, specs []Spec) (writers []Spec) {
	for _, s := range specs {
		if d, _ := Lookup(s.Do); stream != "" && !d.Has(ReadOnly) && s.Stream() == stream {
			writers = append(writers, s)
		}
	}
	return writers
}

// checkSharing returns an error if the spec conflicts with the plan or with an earlier spec. For
// example, a reader needs something to create its stream, and two writers must not share a stream
// if their checkers would mistake each other's messages for corruption.
func (b *specBuilder) checkSharing(d Definition) error {
	targetKind := d.To
	isDeclared := b.userStream(b.Stream()) != nil
	if d.Has(ReadOnly) && len(b.writers()) == 0 && !isDeclared {
		return fmt.Errorf("nothing creates the %s: add it to 'streams', or add a workload that writes to it", targetKind)
	}
	if isDeclared && !d.acceptsUserStream {
		return fmt.Errorf("the workload creates its %s with its own settings: choose a name that the file does not declare",
			targetKind)
	}
	isRepeated := slices.ContainsFunc(b.earlierSpecs(), func(s Spec) bool { return s.Do == b.Do && s.To == b.To })
	if isRepeated && (targetKind == ToNothing || targetKind == ToPrefix) { // no stream, so the loop below would miss it
		return errors.New("the workload is in the list twice: remove one entry")
	}
	if d.Has(ReadOnly) {
		return nil
	}
	for _, other := range writersOf(b.Stream(), b.earlierSpecs()) {
		if !canShareStream(other.Do, b.Do) {
			return fmt.Errorf("%s writes there too, and would not recognize these messages: give each workload its own target",
				other.Do)
		}
	}
	return nil
}

// checkNameClash rejects workloads on two different streams of the same name, because the history
// records their operations without account or domain. The consume workload is exempt, because its
// records identify the stream fully.
func (b *specBuilder) checkNameClash(d Definition) error {
	if b.Stream() == "" || d.To == ToConsumer {
		return nil
	}
	for i, s := range b.earlierSpecs() {
		if s.Do == Consume || s.Stream() != b.Stream() {
			continue
		}
		other := newSpecBuilder(b.allSpecs, i, b.Context)
		if other.account() != b.account() {
			return errors.New("a workload in another account has a target of the same name: rename one")
		}
		if other.homeCluster().Domain != b.homeCluster().Domain {
			return errors.New("a workload in another domain has a target of the same name: rename one")
		}
	}
	if d.Has(ReadOnly) {
		return nil
	}
	target := b.userStream(b.Stream()) // not nil if the loop has an element
	for _, namesake := range b.userStreamsNamed(b.Stream()) {
		if b.domainOf(namesake) != b.domainOf(*target) && subject.Overlap(namesake.Subjects, target.Subjects) {
			return errors.New("a stream in another domain has the same name and subjects, so no client can tell " +
				"which one acknowledges: rename one")
		}
	}
	return nil
}

// canShareStream reports whether two workloads can write to the same stream.
func canShareStream(first, second string) bool {
	publishers := []string{Publish, Fill}
	if slices.Contains(publishers, first) && slices.Contains(publishers, second) {
		return true
	}
	return first == second && slices.Contains([]string{KeyValue, Append, Schedule, WorkQueue}, first)
}
