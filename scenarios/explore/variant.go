package explore

import (
	"cmp"
	"slices"

	"github.com/unibus/unibus/scenarios/simulated"
	"github.com/unibus/unibus/sut/cluster"
)

// A topology is a shape of a deployment that a cluster can draw.
type topology struct {
	name   string
	weight int // large ones are rare, because each node costs processor time
	cluster.Topology
}

// usualTopology is the one that a [simulated.Variant] leaves unnamed.
const usualTopology = "three"

func topologies() []topology {
	site := func(name string, first, count int) cluster.Site {
		return cluster.Site{Name: name, Nodes: cluster.Numbered(first, count)}
	}
	of := func(sites ...cluster.Site) cluster.Topology { return cluster.Topology{Clusters: sites} }
	leaf := cluster.Site{Name: "leaf", Nodes: cluster.Numbered(4, 1), LeafOf: "hub"}
	hub, edge := site("hub", 1, 3), leaf
	hub.Domain, edge.Domain = "hub", "edge"
	return []topology{
		{"one", 4, cluster.Single(1, 0)},
		{usualTopology, 12, cluster.Single(3, 0)},
		{"spare", 2, cluster.Single(3, 1)},
		{"five", 4, cluster.Single(5, 0)},
		{"leaf", 1, of(site("hub", 1, 3), leaf)},
		{"leaf-domain", 1, of(hub, edge)},
		{"gateways", 1, of(site("east", 1, 3), site("west", 4, 3))},
	}
}

// Topologies names those that clusters draw, the smallest first.
func Topologies() (names []string) {
	for _, t := range topologies() {
		names = append(names, t.name)
	}
	return names
}

// layoutOf returns the topology of a variant. Without one it is a cluster of so many nodes.
func layoutOf(v simulated.Variant, nodes int) cluster.Topology {
	for _, t := range topologies() {
		if t.name == v.Topology {
			return t.Topology
		}
	}
	return cluster.Spec{Size: nodes}.Layout()
}

// lastNode is the one that is down in the stage [Lagging], and for [simulated.Variant.OneDown]. Its
// roles depend on the seed.
func lastNode(t cluster.Topology) cluster.NodeID {
	ids := t.Clusters[0].Members()
	return ids[len(ids)-1]
}

// A setting is a change to the configuration of plain nats-server that a cluster can draw. Findings
// store its name, so its values must stay.
type setting struct {
	name    string
	group   string // a cluster has one setting of a group at most; "" for a group of its own
	since   string // the first release that has it; "" for all
	percent int    // of the clusters that can have it
	needs   need
	values  cluster.Settings
}

// A need is what a cluster must have for a setting.
type need int

const (
	nothing   need = iota
	routes         // more than one node
	generator      // the workload jetstream alone: the others expect no refusals, and use one account
)

// Settings that other code asks for.
const (
	encryption    = "encryption"    // a group
	periodicSync  = "periodic-sync" // also a group
	secondAccount = "second-account"
)

func settings() []setting {
	type s = cluster.Settings
	const kiB, key = 1 << 10, "a key that protects nothing"
	js := func(values s) s { return s{"jetstream": values} }
	account := func(limits s) s { return s{"accounts": s{cluster.DefaultAccount: js(limits)}} }
	from := func(subject string) s { return s{"account": cluster.DefaultAccount, "subject": subject} }
	return []setting{
		{"aes", encryption, "", 6, nothing, js(s{"key": key, "cipher": "aes"})},
		{"chacha", encryption, "", 6, nothing, js(s{"key": key, "cipher": "chacha"})},
		{periodicSync, periodicSync, "v2.10.0", 20, nothing, js(s{"sync_interval": "2m"})},
		// Each periodic sync also compacts blocks, and drops tombstones.
		{"frequent-sync", periodicSync, "v2.10.0", 25, nothing, js(s{"sync_interval": "1s"})},
		{"meta-compact", "", "v2.12.2", 20, routes, js(s{"meta_compact": 4})},
		{"meta-compact-sync", "", "v2.15.0", 10, routes, js(s{"meta_compact_sync": true})},
		{"slow-catchup", "", "v2.10.0", 15, routes, js(s{"max_outstanding_catchup": kiB})},
		{"no-route-pool", "pool", "v2.10.0", 10, routes, s{"cluster": s{"pool_size": -1}}},
		{"small-route-pool", "pool", "v2.10.0", 10, routes, s{"cluster": s{"pool_size": 1}}},
		{"account-traffic", "", "v2.11.0", 8, routes, account(s{"cluster_traffic": "owner"})},
		{"account-storage", "storage", "", 10, generator, account(s{"max_file": 256 * kiB, "max_mem": 128 * kiB})},
		{"server-storage", "storage", "", 5, generator, js(s{"max_file": 512 * kiB, "max_mem": 128 * kiB})},
		{"account-assets", "", "", 10, generator, account(s{"max_streams": 3, "max_consumers": 3})},
		{"max-ha-assets", "", "", 4, generator, js(s{"limits": s{"max_ha_assets": 4}})},
		{secondAccount, "", "", 10, generator, s{"accounts": s{
			cluster.DefaultAccount: s{"exports": []any{s{"stream": "core.a.>"}, s{"service": "core.b.*"}}},
			"PEER": s{"imports": []any{
				s{"stream": from("core.a.>"), "prefix": "peer"}, s{"service": from("core.b.*"), "to": "peer.core.b.*"},
			}},
		}}},
	}
}

// Settings names the changes to the configuration of plain nats-server that clusters draw.
func Settings() (names []string) {
	for _, s := range settings() {
		names = append(names, s.name)
	}
	return names
}

// settingsOf returns the values of a variant's settings together; nil for none.
func settingsOf(v simulated.Variant) (all cluster.Settings) {
	for _, s := range settings() {
		if slices.Contains(v.Settings, s.name) {
			all = cluster.Merged(all, s.values)
		}
	}
	return all
}

// hasGroup reports whether a variant has a setting of a group.
func hasGroup(v simulated.Variant, group string) bool {
	return slices.ContainsFunc(settings(), func(s setting) bool {
		return cmp.Or(s.group, s.name) == group && slices.Contains(v.Settings, s.name)
	})
}
