package checkup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"
)

type jsz struct {
	ID        string    `json:"server_id"`
	Now       time.Time `json:"now"`
	Disabled  bool      `json:"disabled"`
	Memory    uint64    `json:"memory"`
	Storage   uint64    `json:"storage"`
	Accounts  int       `json:"accounts"`
	Streams   int       `json:"streams"`
	Consumers int       `json:"consumers"`
	Config    struct {
		MaxMemory  int64         `json:"max_memory"`
		MaxStorage int64         `json:"max_storage"`
		Sync       time.Duration `json:"sync_interval"`
		SyncAlways bool          `json:"sync_always"`
		Domain     string        `json:"domain"`
		StoreDir   string        `json:"store_dir"`
	} `json:"config"`
	Meta *metaGroup `json:"meta_cluster"`

	details []accountDetail // until they are gathered
}

type accountDetail struct {
	ID         string `json:"id"`
	Name       string `json:"name"`
	Memory     uint64 `json:"memory"`
	Storage    uint64 `json:"storage"`
	MaxMemory  uint64 `json:"reserved_memory"` // despite the name; -1 is cast to unsigned
	MaxStorage uint64 `json:"reserved_storage"`

	streams []*streamInfo
}

// allReplicas asks for all accounts at once. Pages would not bound the answer, because an account
// cannot be split, and older releases do not sort the first page, so that pages overlap.
var allReplicas = question{"jsz", "accounts=true&streams=true&consumers=true&config=true&limit=" + noLimit,
	`{"accounts":true,"streams":true,"consumer":true,"config":true,"limit":` + noLimit + "}"}

const noLimit = "1000000000"

// readReplicas asks a server for its replicas of streams and consumers.
func (n *node) readReplicas(ctx context.Context, verbatim bool) error {
	var js jsz
	err := n.asker(ctx, allReplicas, cost{n.assets(), true}, func(d *json.Decoder) error {
		return readObject(d, &js, "account_details", func() error {
			return readEach(d, '[', func() error {
				js.details = append(js.details, accountDetail{})
				return js.details[len(js.details)-1].read(d, verbatim)
			})
		})
	})
	if err != nil {
		return err
	}
	if js.ID != "" && js.ID != n.ID {
		return errors.New("another server has answered: was it restarted, or is this a load balancer?")
	}
	accounts := min(n.JS.Accounts, js.Accounts) // one may have come or gone
	if n.JS = &js; len(js.details) < accounts {
		return fmt.Errorf("the answer has %d of %d accounts", len(js.details), accounts)
	}
	return nil
}

func (a *accountDetail) read(d *json.Decoder, verbatim bool) error {
	return readObject(d, a, "stream_detail", func() error {
		return readEach(d, '[', func() error {
			info := new(streamInfo)
			a.streams = append(a.streams, info)
			if verbatim {
				return d.Decode((*verbatimStream)(info))
			}
			return d.Decode(info)
		})
	})
}

// readServers asks all servers for their replicas at about the same time, and then for their health.
func (s *snapshot) readServers(ctx context.Context) {
	progress(ctx, "reading the streams of "+count(len(s.Nodes), "server", "servers"))
	each(ctx, s.Nodes, func(n *node) {
		if n.JS != nil {
			n.told("jsz", n.readReplicas(ctx, s.verbatim))
		}
	})
	s.findRealms()
	s.gatherStreams()
	each(ctx, s.Nodes, func(n *node) { n.readHealth(ctx) })
}

// gatherStreams groups what each node says of its own replicas.
func (s *snapshot) gatherStreams() {
	streams, accounts := map[streamKey]*stream{}, map[accountKey]bool{}
	for i := range s.Nodes {
		n := &s.Nodes[i]
		if n.JS == nil {
			continue
		}
		for _, detail := range n.JS.details {
			a := detail.account(n)
			if !accounts[a.key()] {
				s.Accounts, accounts[a.key()] = append(s.Accounts, a), true
			}
			for j, info := range detail.streams {
				// Older releases omit the configuration's copy of the name.
				info.Config.Name, info.Now = cmp.Or(info.Config.Name, info.Name), instantOf(n.JS.Now)
				k := streamKey{a.Realm, a.ID, info.Config.Name}
				if streams[k] == nil {
					streams[k] = new(a.stream(*info))
				}
				streams[k].addCopy(n.Name, info)
				detail.streams[j] = nil
			}
		}
		n.JS.details = nil
	}
	s.Streams = slices.Grow(s.Streams, len(streams))
	for _, st := range streams {
		st.gatherConsumers()
		s.Streams = append(s.Streams, *st)
	}
}

func (a *accountDetail) account(n *node) account {
	t := tier{Memory: a.Memory, Storage: a.Storage}
	t.Limits.Memory, t.Limits.Storage = int64(a.MaxMemory), int64(a.MaxStorage)
	return account{Realm: n.Realm, Domain: n.domain(), Name: a.Name, ID: cmp.Or(a.ID, a.Name),
		Tiers: map[string]tier{"": t}, knownTo: n}
}

func (st *stream) addCopy(node string, info *streamInfo) {
	slices.SortFunc(info.Consumers, consumerOrder)
	c := replica{Node: node, State: info.State, Group: info.Group, Consumers: info.Consumers, Created: info.Created}
	if len(st.Copies) > 0 && reflect.DeepEqual(st.Copies[0].Config, &info.Config) {
		c.Config = st.Copies[0].Config
	} else {
		c.Config = new(info.Config)
	}
	st.Copies = append(st.Copies, c)
	if knowsBetter(node, info.Group, st.Group) {
		st.streamInfo = *info
	}
}

// gatherConsumers takes the best word on each consumer.
func (st *stream) gatherConsumers() {
	st.Consumers = nil
	at := map[string]int{}
	for _, r := range st.Copies {
		for _, c := range r.Consumers {
			if i, ok := at[c.Name]; !ok {
				at[c.Name] = len(st.Consumers)
				st.Consumers = append(st.Consumers, c)
			} else if knowsBetter(r.Node, c.Group, st.Consumers[i].Group) {
				st.Consumers[i] = c
			}
		}
	}
	slices.SortFunc(st.Consumers, consumerOrder)
}

// knowsBetter reports whether a node's view of a group beats another: it leads, or it at least knows
// a leader.
func knowsBetter(node string, view, other *group) bool {
	return leads(view, node) || view != nil && view.Leader != "" && leads(other, "")
}

func leads(g *group, node string) bool { return g != nil && g.Leader == node }

func consumerOrder(a, b consumerInfo) int { return cmp.Compare(a.Name, b.Name) }
