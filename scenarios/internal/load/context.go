package load

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// account is that of the clients, as nodes name it.
func (c *call) account() string { return c.named(c.Account) }

func (c *call) named(account string) string {
	return cmp.Or(account, c.Context.Account, cluster.DefaultAccount)
}

// home is the cluster that has the target's stream, or whose JetStream has it.
func (c *call) home() cluster.Site {
	place := c.From
	if writers := c.writers(); len(writers) > 0 { // the first one creates it
		place = c.all[writers[0]].From
	}
	if o := c.object(c.Stream()); o != nil {
		place = o.Cluster
	}
	site, ok := c.site(place)
	for ok && !site.HasJetStream() {
		site, ok = c.site(site.LeafOf)
	}
	if !ok {
		return c.topology().Hubs()[0]
	}
	return site
}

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
	if from, _ := c.site(c.From); c.From == "" && home.LeafOf != "" {
		s.At = home.Name
	} else if c.From != "" && from.Domain != home.Domain {
		s.Domain = home.Domain
	}
	return s
}

// object returns the user's stream of that name in the clients' account, or nil.
func (c *call) object(stream string) *workload.Object {
	for i, o := range c.Context.Objects {
		if o.Stream == stream && o.StreamConfig != nil && c.named(o.Account) == c.account() {
			return &c.Context.Objects[i]
		}
	}
	return nil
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
// for damage. A history names a stream without its account.
func (c *call) checkSharing(d Definition) error {
	writers := c.writers()
	if d.Has(Reads) && len(writers) == 0 && c.object(c.Stream()) == nil {
		return fmt.Errorf("nothing creates the %s: add it to 'streams', or add a workload that writes to it", d.To)
	}
	if !d.adopts && c.object(c.Stream()) != nil {
		return fmt.Errorf("it creates its %s with settings of its own: choose a name that 'streams' does not have", d.To)
	}
	again := slices.ContainsFunc(c.all[:c.index], func(s Spec) bool { return s.Do == c.Do && s.To == c.To })
	if again && (d.To == ToNothing || d.To == ToPrefix) {
		return errors.New("it is in the list twice")
	}
	for _, i := range writers {
		other := c.all[i]
		switch {
		case i == c.index:
		case c.named(other.Account) != c.account():
			return errors.New("a workload in another account has a target of the same name: rename one")
		case !d.Has(Reads) && i < c.index && !mix(other.Do, c.Do):
			return fmt.Errorf("%s writes there too, and would not know these messages: give each its own target", other.Do)
		}
	}
	return nil
}

// mix reports whether two workloads can write to one stream.
func mix(a, b string) bool {
	publishers := []string{Publish, Fill}
	return slices.Contains(publishers, a) && slices.Contains(publishers, b) ||
		a == b && slices.Contains([]string{KeyValue, Append, Schedule}, a)
}
