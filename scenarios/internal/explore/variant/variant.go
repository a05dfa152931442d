// Package variant defines the topologies and server settings from which exploration picks at random. A
// [simulated.Variant] refers to them by name. Findings store only these names, so the meaning of a name must
// not change.
package variant

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/scenarios/simulated"
	"github.com/unibus/unibus/sut/cluster"
)

// A Shape is a named topology.
type Shape struct {
	Name   string
	Weight int // relative frequency; large topologies are rare because each node costs CPU time
	cluster.Topology
}

// UsualTopology is the topology of a [simulated.Variant] that names none.
const UsualTopology = "three"

// Shapes returns all topologies, starting with the smallest.
func Shapes() []Shape {
	site := func(name string, first, count int) cluster.Site {
		return cluster.Site{Name: name, Nodes: cluster.Numbered(first, count)}
	}
	of := func(sites ...cluster.Site) cluster.Topology { return cluster.Topology{Clusters: sites} }
	leaf := cluster.Site{Name: "leaf", Nodes: cluster.Numbered(4, 1), LeafOf: "hub"}
	hub, edge := site("hub", 1, 3), leaf
	hub.Domain, edge.Domain = "hub", "edge"
	return []Shape{
		{"one", 4, cluster.Single(1, 0)},
		{UsualTopology, 12, cluster.Single(3, 0)},
		{"spare", 2, cluster.Single(3, 1)},
		{"five", 4, cluster.Single(5, 0)},
		{"leaf", 1, of(site("hub", 1, 3), leaf)},
		{"leaf-domain", 1, of(hub, edge)},
		{"gateways", 1, of(site("east", 1, 3), site("west", 4, 3))},
	}
}

// LayoutOf returns the topology that v names or, if it names none, a single cluster with the given number of
// nodes.
func LayoutOf(v simulated.Variant, nodes int) cluster.Topology {
	for _, t := range Shapes() {
		if t.Name == v.Topology {
			return t.Topology
		}
	}
	return cluster.Spec{Size: nodes}.Layout()
}

// LastNode returns the node that is down in the stage "lagging" and for [simulated.Variant.OneDown]. Which
// groups it leads depends on the seed.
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
	Nothing   Need = iota
	Routes         // more than one node
	Generator      // the jetstream workload; the others use one account and expect no rejections
)

// Settings that other code asks for.
const (
	Encryption    = "encryption"    // a group
	PeriodicSync  = "periodic-sync" // also a group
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
		{"aes", Encryption, "", 6, Nothing, js(s{"key": key, "cipher": "aes"})},
		{"chacha", Encryption, "", 6, Nothing, js(s{"key": key, "cipher": "chacha"})},
		{PeriodicSync, PeriodicSync, "v2.10.0", 20, Nothing, js(s{"sync_interval": "2m"})},
		// Each periodic sync also compacts blocks, and drops tombstones.
		{"frequent-sync", PeriodicSync, "v2.10.0", 25, Nothing, js(s{"sync_interval": "1s"})},
		{"meta-compact", "", "v2.12.2", 20, Routes, js(s{"meta_compact": 4})},
		{"meta-compact-sync", "", "v2.15.0", 10, Routes, js(s{"meta_compact_sync": true})},
		{"slow-catchup", "", "v2.10.0", 15, Routes, js(s{"max_outstanding_catchup": kiB})},
		{"no-route-pool", "pool", "v2.10.0", 10, Routes, s{"cluster": s{"pool_size": -1}}},
		{"small-route-pool", "pool", "v2.10.0", 10, Routes, s{"cluster": s{"pool_size": 1}}},
		{"account-traffic", "", "v2.11.0", 8, Routes, account(s{"cluster_traffic": "owner"})},
		{"account-storage", "storage", "", 10, Generator, account(s{"max_file": 256 * kiB, "max_mem": 128 * kiB})},
		{"server-storage", "storage", "", 5, Generator, js(s{"max_file": 512 * kiB, "max_mem": 128 * kiB})},
		{"account-assets", "", "", 10, Generator, account(s{"max_streams": 3, "max_consumers": 3})},
		{"max-ha-assets", "", "", 4, Generator, js(s{"limits": s{"max_ha_assets": 4}})},
		{SecondAccount, "", "", 10, Generator, s{"accounts": s{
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
