// Package variant defines the topologies and server settings from which 'chaos explore' picks at random when it
// searches simulated clusters for failures. A [simulated.Variant] refers to them by name. A finding, the saved plan of
// a failed run, stores only these names, so the meaning of a name must not change.
package variant

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/scenarios/internal/run/simulated"
	"github.com/unibus/unibus/sut/cluster"
)

// A NamedTopology is a topology that a variant can select by name.
type NamedTopology struct {
	Name   string
	Weight int // relative frequency; large topologies are rare because each node costs CPU time
	cluster.Topology
}

// DefaultTopology is the topology of a [simulated.Variant] that names none.
const DefaultTopology = "three"

// Topologies returns all topologies, starting with the smallest.
func Topologies() []NamedTopology {
	site := func(name string, firstNode, count int) cluster.Site {
		return cluster.Site{Name: name, Nodes: cluster.Numbered(firstNode, count)}
	}
	of := func(sites ...cluster.Site) cluster.Topology { return cluster.Topology{Clusters: sites} }
	leaf := cluster.Site{Name: "leaf", Nodes: cluster.Numbered(4, 1), LeafOf: "hub"}
	hub, edge := site("hub", 1, 3), leaf
	hub.Domain, edge.Domain = "hub", "edge"
	// cluster.Single takes the number of members and of spare nodes, which can join later.
	return []NamedTopology{
		{Name: "one", Weight: 4, Topology: cluster.Single(1, 0)},
		{Name: DefaultTopology, Weight: 12, Topology: cluster.Single(3, 0)},
		{Name: "spare", Weight: 2, Topology: cluster.Single(3, 1)},
		{Name: "five", Weight: 4, Topology: cluster.Single(5, 0)},
		{Name: "leaf", Weight: 1, Topology: of(site("hub", 1, 3), leaf)},
		{Name: "leaf-domain", Weight: 1, Topology: of(hub, edge)},
		{Name: "gateways", Weight: 1, Topology: of(site("east", 1, 3), site("west", 4, 3))},
	}
}

// LayoutOf returns the topology that v names or, if it names none, a single cluster with the given number of
// nodes.
func LayoutOf(v simulated.Variant, nodes int) cluster.Topology {
	for _, t := range Topologies() {
		if t.Name == v.Topology {
			return t.Topology
		}
	}
	return cluster.Single(cmp.Or(nodes, cluster.DefaultSize), 0)
}

// LastNode returns the last member of the first cluster. It is the node that is down when a run starts from the stage
// "lagging", and with [simulated.Variant.OneDown]. Which Raft groups it leads depends on the seed.
func LastNode(t cluster.Topology) cluster.NodeID {
	ids := t.Clusters[0].Members()
	return ids[len(ids)-1]
}

// A Setting is a named change to the configuration of plain nats-server. Findings store only its name, so its
// values must not change.
type Setting struct {
	Name    string
	Group   string // settings of one group exclude each other; "" if the setting is alone
	Since   string // the first release that has it; "" for all
	Percent int    // share of the eligible clusters that get the setting
	Needs   Need
	values  cluster.Settings
}

// A Need is a precondition that a cluster must meet to get a setting.
type Need int

// The needs of settings.
const (
	Nothing        Need = iota
	Routes              // more than one node
	NeedsGenerator      // the workload "jetstream"; other workloads use one account and expect no rejections
)

// Settings that other code asks for.
const (
	Encryption    = "encryption"    // the name of a Group
	PeriodicSync  = "periodic-sync" // the name of a Setting, and of its Group
	SecondAccount = "second-account"
)

// Settings returns all settings in the order in which they are picked. Changing the order changes the clusters
// that each seed generates.
func Settings() []Setting {
	type s = cluster.Settings
	const kiB, key = 1 << 10, "a key that protects nothing"
	js := func(values s) s { return s{"jetstream": values} }
	account := func(limits s) s { return s{"accounts": s{cluster.DefaultAccount: js(limits)}} }
	from := func(subject string) s { return s{"account": cluster.DefaultAccount, "subject": subject} }
	return []Setting{
		{Name: "aes", Group: Encryption, Percent: 6, Needs: Nothing,
			values: js(s{"key": key, "cipher": "aes"})},
		{Name: "chacha", Group: Encryption, Percent: 6, Needs: Nothing,
			values: js(s{"key": key, "cipher": "chacha"})},
		{Name: PeriodicSync, Group: PeriodicSync, Since: "v2.10.0", Percent: 20, Needs: Nothing,
			values: js(s{"sync_interval": "2m"})},
		// Each periodic sync also compacts blocks, and drops tombstones.
		{Name: "frequent-sync", Group: PeriodicSync, Since: "v2.10.0", Percent: 25, Needs: Nothing,
			values: js(s{"sync_interval": "1s"})},
		{Name: "meta-compact", Since: "v2.12.2", Percent: 20, Needs: Routes,
			values: js(s{"meta_compact": 4})},
		{Name: "meta-compact-sync", Since: "v2.15.0", Percent: 10, Needs: Routes,
			values: js(s{"meta_compact_sync": true})},
		{Name: "slow-catchup", Since: "v2.10.0", Percent: 15, Needs: Routes,
			values: js(s{"max_outstanding_catchup": kiB})},
		{Name: "no-route-pool", Group: "pool", Since: "v2.10.0", Percent: 10, Needs: Routes,
			values: s{"cluster": s{"pool_size": -1}}},
		{Name: "small-route-pool", Group: "pool", Since: "v2.10.0", Percent: 10, Needs: Routes,
			values: s{"cluster": s{"pool_size": 1}}},
		{Name: "account-traffic", Since: "v2.11.0", Percent: 8, Needs: Routes,
			values: account(s{"cluster_traffic": "owner"})},
		{Name: "account-storage", Group: "storage", Percent: 10, Needs: NeedsGenerator,
			values: account(s{"max_file": 256 * kiB, "max_mem": 128 * kiB})},
		{Name: "server-storage", Group: "storage", Percent: 5, Needs: NeedsGenerator,
			values: js(s{"max_file": 512 * kiB, "max_mem": 128 * kiB})},
		{Name: "account-assets", Percent: 10, Needs: NeedsGenerator,
			values: account(s{"max_streams": 3, "max_consumers": 3})},
		{Name: "max-ha-assets", Percent: 4, Needs: NeedsGenerator,
			values: js(s{"limits": s{"max_ha_assets": 4}})},
		{Name: SecondAccount, Percent: 10, Needs: NeedsGenerator,
			values: s{"accounts": s{
				cluster.DefaultAccount: s{"exports": []any{s{"stream": "core.a.>"}, s{"service": "core.b.*"}}},
				"PEER": s{"imports": []any{
					s{"stream": from("core.a.>"), "prefix": "peer"}, s{"service": from("core.b.*"), "to": "peer.core.b.*"},
				}},
			}}},
	}
}

// SettingsOf returns the merged configuration of v's settings, or nil if it has none.
func SettingsOf(v simulated.Variant) (all cluster.Settings) {
	for _, s := range Settings() {
		if slices.Contains(v.Settings, s.Name) {
			all = cluster.Merged(all, s.values)
		}
	}
	return all
}

// HasGroup reports whether v has any setting of the given group.
func HasGroup(v simulated.Variant, group string) bool {
	return slices.ContainsFunc(Settings(), func(s Setting) bool {
		return cmp.Or(s.Group, s.Name) == group && slices.Contains(v.Settings, s.Name)
	})
}
