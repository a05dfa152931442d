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

// This file reads every server's replicas from the jsz monitoring endpoint, and merges the replicas
// into one stream value for each stream.
//
// The result goes into the snapshot, the cluster's reported state that the checks examine. A merged stream has the info
// from its leader, if that responded, and every server's own replica in ReportedReplicas. A stream's name is
// unique only within its account and its realm, which is the meta group or standalone server that it belongs to.

// jsz holds the fields of a jsz response that the checks use.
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

	details []accountDetail // released by mergeReplicas
}

// accountDetail is an account's entry in a jsz response.
type accountDetail struct {
	ID         string `json:"id"`
	Name       string `json:"name"`
	Memory     uint64 `json:"memory"`
	Storage    uint64 `json:"storage"`
	MaxMemory  uint64 `json:"reserved_memory"` // the limit, despite the key; unlimited is -1 cast to uint64
	MaxStorage uint64 `json:"reserved_storage"`

	streams []*streamInfo
}

// allReplicasRequest requests all accounts, streams and consumers in one response. Paging would not
// limit the response size, because an account cannot be split across pages. Also, older releases do
// not sort the first page, so pages can overlap.
var allReplicasRequest = monitorRequest{
	endpoint: "jsz",
	query:    "accounts=true&streams=true&consumers=true&config=true&limit=" + noLimit,
	// The server spells one key "consumer" in a request body, but "consumers" in an HTTP query.
	body: `{"accounts":true,"streams":true,"consumer":true,"config":true,"limit":` + noLimit + "}",
}

// noLimit is a page size that is large enough to turn paging off.
const noLimit = "1000000000"

// readReplicas replaces n.JS with a jsz response that includes the server's stream and consumer
// replicas. If keepRawJSON is set, their raw JSON is kept too.
func (n *node) readReplicas(ctx context.Context, keepRawJSON bool) error {
	var js jsz
	cost := requestCost{assets: n.assetCount(), inResponse: true}
	// The response can have many megabytes, so decode it one stream at a time instead of holding its text in memory.
	err := n.send(ctx, allReplicasRequest, cost, func(d *json.Decoder) error {
		return readObject(d, &js, "account_details", func() error {
			return readEach(d, '[', func() error {
				js.details = append(js.details, accountDetail{})
				return js.details[len(js.details)-1].read(d, keepRawJSON)
			})
		})
	})
	if err != nil {
		return err
	}
	if js.ID != "" && js.ID != n.ID {
		return errors.New("a different server responded; was the server restarted, or is this address a load balancer?")
	}
	accounts := min(n.JS.Accounts, js.Accounts) // an account may have been added or removed meanwhile
	n.JS = &js
	if len(js.details) < accounts {
		return fmt.Errorf("the response has only %d of %s", len(js.details), count(accounts, "account", "accounts"))
	}
	return nil
}

func (a *accountDetail) read(d *json.Decoder, keepRawJSON bool) error {
	return readObject(d, a, "stream_detail", func() error {
		return readEach(d, '[', func() error {
			info := new(streamInfo)
			a.streams = append(a.streams, info)
			if keepRawJSON {
				return d.Decode((*verbatimStream)(info))
			}
			return d.Decode(info)
		})
	})
}

// readServers reads the replicas of all servers in parallel, so that their states are close in
// time, and then reads the servers' health.
func (s *snapshot) readServers(ctx context.Context) {
	reportProgress(ctx, "reading the streams of "+count(len(s.Nodes), "server", "servers"))
	inParallel(ctx, s.Nodes, func(n *node) {
		if n.JS != nil { // from the earlier jsz request, which had no details
			n.recordResult("jsz", n.readReplicas(ctx, s.keepRawJSON))
		}
	})
	s.assignRealms()
	s.mergeReplicas()
	inParallel(ctx, s.Nodes, func(n *node) { n.readHealth(ctx) })
}

// mergeReplicas builds s.Accounts and s.Streams from the replicas that each server has reported.
func (s *snapshot) mergeReplicas() {
	streams, accounts := map[streamKey]*stream{}, map[accountKey]bool{}
	for i := range s.Nodes {
		n := &s.Nodes[i]
		if n.JS == nil {
			continue
		}
		for _, detail := range n.JS.details {
			a := detail.account(n)
			if !accounts[a.key()] {
				s.Accounts = append(s.Accounts, a)
				accounts[a.key()] = true
			}
			for j, info := range detail.streams {
				// In older releases, the name is missing from the configuration.
				info.Config.Name = cmp.Or(info.Config.Name, info.Name)
				info.Now = timestampOf(n.JS.Now)
				k := streamKey{realm: a.Realm, account: a.ID, name: info.Config.Name}
				if streams[k] == nil {
					streams[k] = new(a.stream(*info))
				}
				streams[k].addReplica(n.Name, info)
				detail.streams[j] = nil // release the memory as we go
			}
		}
		n.JS.details = nil
	}
	s.Streams = slices.Grow(s.Streams, len(streams))
	for _, st := range streams {
		st.mergeConsumers()
		s.Streams = append(s.Streams, *st)
	}
}

func (a *accountDetail) account(n *node) account {
	t := tier{Memory: a.Memory, Storage: a.Storage}
	t.Limits.Memory, t.Limits.Storage = int64(a.MaxMemory), int64(a.MaxStorage)
	return account{Realm: n.Realm, Domain: n.domain(), Name: a.Name, ID: cmp.Or(a.ID, a.Name),
		Tiers: map[string]tier{"": t}, reportedBy: n} // jsz has only totals, so there is one unnamed tier
}

// addReplica adds a server's replica to st. If the server is the best authority on the stream so
// far, its info also becomes the stream's info. A replica with the same configuration as the first
// one shares that value, to save memory.
func (st *stream) addReplica(node string, info *streamInfo) {
	slices.SortFunc(info.Consumers, compareConsumers)
	added := replica{Node: node, State: info.State, Group: info.Group, Consumers: info.Consumers, Created: info.Created}
	if len(st.ReportedReplicas) > 0 && reflect.DeepEqual(st.ReportedReplicas[0].Config, &info.Config) {
		added.Config = st.ReportedReplicas[0].Config
	} else {
		added.Config = new(info.Config)
	}
	st.ReportedReplicas = append(st.ReportedReplicas, added)
	if moreAuthoritative(node, info.Group, st.Group) {
		st.streamInfo = *info
	}
}

// mergeConsumers builds st.Consumers from the replicas, using the most authoritative report of each
// consumer.
func (st *stream) mergeConsumers() {
	st.Consumers = nil
	indexByName := map[string]int{}
	for _, r := range st.ReportedReplicas {
		for _, c := range r.Consumers {
			if i, ok := indexByName[c.Name]; !ok {
				indexByName[c.Name] = len(st.Consumers)
				st.Consumers = append(st.Consumers, c)
			} else if moreAuthoritative(r.Node, c.Group, st.Consumers[i].Group) {
				st.Consumers[i] = c
			}
		}
	}
	slices.SortFunc(st.Consumers, compareConsumers)
}

// moreAuthoritative reports whether the group that node reported should be preferred to other. It
// should if node is the leader, or if node knows a leader and other has none.
func moreAuthoritative(node string, reported, other *raftGroup) bool {
	return isLeader(reported, node) || reported != nil && reported.Leader != "" && isLeader(other, "")
}

func isLeader(g *raftGroup, node string) bool { return g != nil && g.Leader == node }

func compareConsumers(a, b consumerInfo) int { return cmp.Compare(a.Name, b.Name) }
