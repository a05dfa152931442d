// Package variant has the topologies and settings that explored clusters draw.
package variant

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/scenarios/simulated"
	"github.com/unibus/unibus/sut/cluster"
)

// A Shape is a topology that a cluster can draw.
type Shape struct {
	Name   string
	Weight int // large ones are rare, because each node costs processor time
	cluster.Topology
}

// UsualTopology is the one that a [simulated.Variant] leaves unnamed.
const UsualTopology = "three"

// Shapes lists them, the smallest first.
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

// LayoutOf returns the topology of a variant. Without one it is a cluster of so many nodes.
func LayoutOf(v simulated.Variant, nodes int) cluster.Topology {
	for _, t := range Shapes() {
		if t.Name == v.Topology {
			return t.Topology
		}
	}
	return cluster.Spec{Size: nodes}.Layout()
}

// LastNode is the one that is down in the stage "lagging", and for [simulated.Variant.OneDown]. Its
// roles depend on the seed.
func LastNode(t cluster.Topology) cluster.NodeID {
	ids := t.Clusters[0].Members()
	return ids[len(ids)-1]
}

// A Setting is a change to the configuration of plain nats-server that a cluster can draw. Findings
// store its name, so its values must stay.
type Setting struct {
	Name    string
	Group   string // a cluster has one setting of a group at most; "" for a group of its own
	Since   string // the first release that has it; "" for all
	Percent int    // of the clusters that can have it
	Needs   Need
	values  cluster.Settings
}

// A Need is what a cluster must have for a setting.
type Need int

// The needs of settings.
const (
	Nothing   Need = iota
	Routes         // more than one node
	Generator      // the workload jetstream alone: the others expect no refusals, and use one account
)

// Settings that other code asks for.
const (
	Encryption    = "encryption"    // a group
	PeriodicSync  = "periodic-sync" // also a group
	SecondAccount = "second-account"
)

// Settings lists them in the order in which they are drawn.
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

// SettingsOf returns the values of a variant's settings together; nil for none.
func SettingsOf(v simulated.Variant) (all cluster.Settings) {
	for _, s := range Settings() {
		if slices.Contains(v.Settings, s.Name) {
			all = cluster.Merged(all, s.values)
		}
	}
	return all
}

// HasGroup reports whether a variant has a setting of a group.
func HasGroup(v simulated.Variant, group string) bool {
	return slices.ContainsFunc(Settings(), func(s Setting) bool {
		return cmp.Or(s.Group, s.Name) == group && slices.Contains(v.Settings, s.Name)
	})
}
