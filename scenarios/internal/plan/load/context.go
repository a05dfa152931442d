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

// account is that of the clients, as nodes name it.
func (c *call) account() string { return c.named(c.Account) }

func (c *call) named(account string) string {
	return cmp.Or(account, c.Context.Account, cluster.DefaultAccount)
}

// Places returns for each spec the cluster or the node at which its stream is created; "" for the
// first cluster.
func Places(specs []Spec, ctx Context) (places []string) {
	specs = completed(specs)
	for i, s := range specs {
		places = append(places, (&call{s, ctx, specs, i}).place())
	}
	return places
}

func (c *call) place() string {
	if o := c.object(c.Stream()); o != nil {
		return c.placeOf(*o)
	}
	if writers := c.writers(); len(writers) > 0 { // the first one creates it
		return c.all[writers[0]].From
	}
	return c.From
}

func (c *call) placeOf(o workload.Object) string {
	o, _ = o.PlacedIn(c.topology())
	return o.Cluster
}

// home is the cluster that has the target's stream.
func (c *call) home() cluster.Site { return Home(c.topology(), c.place()) }

// Home returns the cluster whose JetStream serves the clients of a cluster or node. It is the first
// one for "".
func Home(t cluster.Topology, place string) cluster.Site {
	site, ok := siteOf(t, place)
	for ok && !site.HasJetStream() {
		site, ok = t.Site(site.LeafOf)
	}
	if !ok {
		return t.Hubs()[0]
	}
	return site
}

func (c *call) domainOf(o workload.Object) string { return Home(c.topology(), c.placeOf(o)).Domain }

// replicas names streams beside the target's as nodes do.
func (c *call) replicas(streams ...string) (names []string) {
	domain := observe.Domain(c.topology(), c.home().Nodes[0].ID)
	for _, s := range streams {
		names = append(names, observe.InDomain(c.account()+"/"+s, domain))
	}
	return names
}

// scope is where the clients work. Without From they go to the leaf that has their stream.
func (c *call) scope() workload.Scope {
	s, home := workload.Scope{At: c.From}, c.home()
	if c.account() != c.named("") {
		s.Account = c.Account
	}
	if from, _ := siteOf(c.topology(), c.From); c.From == "" && home.LeafOf != "" {
		s.At = home.Name
	} else if c.From != "" && from.Domain != home.Domain {
		s.Domain = home.Domain
	}
	return s
}

// object returns the user's stream of that name in the clients' account, or nil. Where several
// domains have one, it is one that the workload can use, and then that of the clients' domain.
func (c *call) object(stream string) *workload.Object {
	all := c.namesakes(stream)
	usable := slices.DeleteFunc(slices.Clone(all), func(o workload.Object) bool { return !c.canUse(o) })
	if len(usable) > 0 {
		all = usable
	}
	if len(all) == 0 {
		return nil
	}
	return &all[max(0, slices.IndexFunc(all, func(o workload.Object) bool {
		return c.From != "" && c.domainOf(o) == Home(c.topology(), c.From).Domain
	}))]
}

// namesakes are the user's streams of that name in the clients' account.
func (c *call) namesakes(stream string) []workload.Object {
	return slices.DeleteFunc(slices.Clone(c.Context.Objects), func(o workload.Object) bool {
		return o.Stream != stream || o.StreamConfig == nil || c.named(o.Account) != c.account()
	})
}

// canUse reports whether a stream has the workload's consumer, or takes its messages.
func (c *call) canUse(stream workload.Object) bool {
	d, _ := Lookup(c.Do)
	if d.To != ToConsumer {
		return d.Has(Reads) || len(stream.Origins()) == 0 || len(stream.Subjects) > 0
	}
	return c.consumerOf(stream) != nil
}

// consumerOf returns the workload's consumer if a stream of the user's has it, or nil.
func (c *call) consumerOf(stream workload.Object) *workload.Object {
	at := slices.IndexFunc(c.Context.Objects, func(o workload.Object) bool {
		return o.ConsumerConfig != nil && o.Stream+"/"+ConsumerName(o) == c.To &&
			c.named(o.Account) == c.account() && c.domainOf(o) == c.domainOf(stream)
	})
	if at < 0 {
		return nil
	}
	return &c.Context.Objects[at]
}

// copies are the user's streams that mirror or source the target.
func (c *call) copies() []workload.Object {
	return slices.DeleteFunc(slices.Clone(c.Context.Objects), func(o workload.Object) bool { return !o.Copies(c.To) })
}

// scopeOf is where clients reach a stream of the user's.
func (c *call) scopeOf(o workload.Object) workload.Scope {
	return (&call{Spec: Spec{Do: Publish, To: o.Stream, Account: o.Account}, Context: c.Context}).scope()
}

// writers lists the indexes of the specs that write to the stream of this one.
func (c *call) writers() (indexes []int) {
	stream := c.Stream()
	for i, s := range c.all {
		if d, _ := Lookup(s.Do); stream != "" && !d.Has(Reads) && d.stream(s.To) == stream {
			indexes = append(indexes, i)
		}
	}
	return indexes
}

// checkSharing refuses a reader without a stream, and writers that would take each other's messages
// for damage.
func (c *call) checkSharing(d Definition) error {
	writers := c.writers()
	if d.Has(Reads) && len(writers) == 0 && c.object(c.Stream()) == nil {
		return fmt.Errorf("nothing creates the %s: add it to 'streams', or add a workload that writes to it", d.To)
	}
	if !d.adopts && c.object(c.Stream()) != nil {
		return fmt.Errorf("it creates its %s with settings of its own: choose a name that the file does not have", d.To)
	}
	again := slices.ContainsFunc(c.all[:c.index], func(s Spec) bool { return s.Do == c.Do && s.To == c.To })
	if again && (d.To == ToNothing || d.To == ToPrefix) {
		return errors.New("it is in the list twice")
	}
	for _, i := range writers {
		if other := c.all[i]; !d.Has(Reads) && i < c.index && !mix(other.Do, c.Do) {
			return fmt.Errorf("%s writes there too, and would not know these messages: give each its own target", other.Do)
		}
	}
	return nil
}

// checkNamesakes refuses workloads on two streams of one name: the record of their operations has
// neither account nor domain. That of consume has both.
func (c *call) checkNamesakes(d Definition) error {
	if c.Stream() == "" || d.To == ToConsumer {
		return nil
	}
	for i, s := range c.all[:c.index] {
		switch other := (&call{s, c.Context, c.all, i}); {
		case s.Do == Consume || s.Stream() != c.Stream():
		case other.account() != c.account():
			return errors.New("a workload in another account has a target of the same name: rename one")
		case other.home().Domain != c.home().Domain:
			return errors.New("a workload in another domain has a target of the same name: rename one")
		}
	}
	own := c.object(c.Stream())
	for _, o := range c.namesakes(c.Stream()) {
		if !d.Has(Reads) && c.domainOf(o) != c.domainOf(*own) && subject.Overlap(o.Subjects, own.Subjects) {
			return errors.New("a stream in another domain has the same name and subjects, so no client can tell " +
				"which one acknowledges: rename one")
		}
	}
	return nil
}

// mix reports whether two workloads can write to one stream.
func mix(a, b string) bool {
	publishers := []string{Publish, Fill}
	return slices.Contains(publishers, a) && slices.Contains(publishers, b) ||
		a == b && slices.Contains([]string{KeyValue, Append, Schedule, WorkQueue}, a)
}
