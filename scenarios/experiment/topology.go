package experiment

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/sut/cluster"
)

// This file builds the cluster topology from the 'cluster' section of an experiment file, the YAML file in which a user
// describes a test. The section describes a first cluster, further clusters joined by gateways, and leafs that connect
// to a hub cluster. Each of them becomes a [cluster.Site].
//
// Mistakes are added to a [Problems] list with their line numbers, and building continues, so that the user sees them
// all at once.

// defaultHub is the default name of the first cluster if there are gateways or leafs.
const defaultHub = "hub"

// topology returns the experiment's clusters, with each node's configuration, tags and build. It includes the
// spare nodes that steps add later.
//
// The nodes of the first cluster and its gateways are named n1, n2 and so on. A single leaf node is named after
// its leaf, and the nodes of a leaf cluster are NAME-1, NAME-2 and so on.
func (f *File) topology(problems *Problems) cluster.Topology {
	top, nodes := f.layout(problems)
	for _, s := range top.Clusters {
		for i, spec := range s.Nodes {
			n := nodes[spec.ID]
			s.Nodes[i].Config = f.configs[spec.ID] // nil if the node uses the default configuration
			s.Nodes[i].Tags = n.Tags
			if server := f.resolveServer(n.Server); server != f.Server() {
				s.Nodes[i].Build = server
			}
		}
	}
	return top
}

// layout returns the topology without configurations, tags and builds, and the effective settings of each node.
// A node inherits from 'cluster', then from its entry in 'gateways' or 'leafs', then from its entry in 'nodes'.
func (f *File) layout(problems *Problems) (cluster.Topology, map[cluster.NodeID]node) {
	c := f.Cluster
	top, siteSettings := f.sites(problems)
	for _, step := range f.Faults {
		addSpares(problems, &top, step)
	}
	nodes := map[cluster.NodeID]node{}
	for i, s := range top.Clusters {
		common := c.inheritedSettings().overriddenBy(siteSettings[i])
		common.leaf = s.LeafOf != ""
		for _, n := range s.Nodes {
			nodes[n.ID] = common.overriddenBy(c.Nodes[string(n.ID)])
		}
	}
	for _, name := range slices.Sorted(maps.Keys(c.Nodes)) {
		if _, ok := top.Node(cluster.NodeID(name)); !ok {
			all := cluster.Names(cluster.Site{Nodes: top.Nodes()}.IDs())
			problems.addAtLine(c.Nodes[name].Line, "there is no node %s; the nodes are %s", name, strings.Join(all, ", "))
		}
	}
	return top, nodes
}

// sites returns the first cluster, its gateways and its leafs, without spare nodes. settings[i] holds what the file
// says about all nodes of top.Clusters[i].
func (f *File) sites(problems *Problems) (top cluster.Topology, settings []node) {
	c := f.Cluster
	if len(c.Gateways)+len(c.Leafs) > 0 {
		// Other clusters refer to this one by name. f.Settings is the user's default server configuration.
		c.Name = cmp.Or(c.Name, configString(f.Settings, "cluster", "name"), defaultHub)
		c.Domain = cmp.Or(c.Domain, configString(f.Settings, "jetstream", "domain"))
	}
	first := site{Name: c.Name, Size: c.Size, node: node{Line: c.Line, Tags: c.Tags}}
	top.DNS = c.DNS
	for _, s := range append([]site{first}, c.Gateways...) {
		if s.Name == "" && len(c.Gateways) > 0 {
			problems.addAtLine(s.Line, "a cluster in 'gateways' needs a name")
		}
		nodes := cluster.Numbered(len(top.Nodes())+1, cmp.Or(s.Size, c.Size, cluster.DefaultSize))
		top.Clusters = append(top.Clusters, cluster.Site{Name: s.Name, Nodes: nodes, Domain: c.Domain})
		settings = append(settings, s.node)
	}
	for i, l := range c.Leafs {
		s := l.toSite(i, first.Name)
		// A leaf without 'domain' takes the domain from its own server configuration, unless that is the hub's domain.
		if configuredDomain := configString(f.configs[s.Nodes[0].ID], "jetstream", "domain"); configuredDomain != c.Domain {
			s.Domain = cmp.Or(s.Domain, configuredDomain)
		}
		top.Clusters = append(top.Clusters, s)
		settings = append(settings, l.node)
	}
	return top, settings
}

// configString returns the string at block.key in a server configuration, or "". c may be nil.
func configString(c *cluster.ServerConfig, block, key string) string {
	if c == nil {
		return ""
	}
	inner, _ := c.Settings[block].(cluster.Settings)
	word, _ := inner[key].(string)
	return word
}

// toSite returns the cluster that l describes. index is l's position in 'leafs', and hub is the default hub.
func (l leaf) toSite(index int, hub string) cluster.Site {
	s := cluster.Site{Name: cmp.Or(l.Name, fmt.Sprintf("leaf%d", index+1)), LeafOf: cmp.Or(l.Hub, hub), Domain: l.Domain}
	if l.Size <= 1 {
		s.Nodes = []cluster.NodeSpec{{ID: cluster.NodeID(s.Name)}}
		return s
	}
	for i := range l.Size {
		s.Nodes = append(s.Nodes, cluster.NodeSpec{ID: cluster.NodeID(fmt.Sprintf("%s-%d", s.Name, i+1))})
	}
	return s
}

// inheritedSettings returns the settings that all nodes inherit.
func (c Cluster) inheritedSettings() node {
	return node{Line: c.Line, Server: c.Server, Config: c.Config, Env: c.Env, Args: c.Args}
}

// hasOwnConfig reports whether n has a configuration file, environment variables or command-line arguments.
func (n node) hasOwnConfig() bool { return n.Config != "" || len(n.Env) > 0 || n.Args != nil }

// overriddenBy returns the server settings n with more specific settings applied. Tags and environment variables are
// merged; other values are replaced. A new configuration file resets the account, which it may not define.
func (n node) overriddenBy(override node) node {
	n.Server = cmp.Or(override.Server, n.Server)
	n.Config = cmp.Or(override.Config, n.Config)
	n.Tags = slices.Concat(n.Tags, override.Tags)
	n.Env = maps.Collect(maps.All(n.Env)) // a copy that is never nil
	maps.Copy(n.Env, override.Env)
	if override.Args != nil {
		n.Args = override.Args
	}
	if override.Config != "" || override.Account != "" {
		n.Account = override.Account
	}
	if override.hasOwnConfig() {
		n.Line = override.Line
		n.overridesConfig = true
	}
	return n
}

// joiningNodes parses x's target as nodes that join a cluster, such as "n4" or "n7 n8 in west". It reports
// whether x is a step that adds such nodes.
func (x Fault) joiningNodes() (t faults.Target, ok bool) {
	nodes, site, _ := strings.Cut(x.Target, " in ")
	for _, name := range strings.Fields(nodes) {
		t.Nodes = append(t.Nodes, cluster.NodeID(name))
	}
	t.Cluster = strings.TrimSpace(site)
	d, ok := faults.Lookup(x.Fault)
	// A step that adds nodes declares them as required spare nodes.
	return t, ok && len(d.Requires(t, nil).Nodes) > 0
}

// addSpares adds the nodes that step will add to top, as spare nodes. They join the first cluster unless the step
// names another.
func addSpares(problems *Problems, top *cluster.Topology, step Fault) {
	target, ok := step.joiningNodes()
	if !ok {
		return
	}
	siteIndex := 0
	if target.Cluster != "" {
		siteIndex = slices.IndexFunc(top.Clusters, func(c cluster.Site) bool { return c.Name == target.Cluster })
	}
	for _, id := range target.Nodes {
		if _, known := top.Node(id); known || siteIndex < 0 {
			continue // an invalid target is reported when the step is validated
		}
		top.Clusters[siteIndex].Nodes = append(top.Clusters[siteIndex].Nodes, cluster.NodeSpec{ID: id, Spare: true})
		if len(top.Clusters[siteIndex].Nodes) > cluster.MaxClusterSize {
			problems.addAtLine(step.Line, "cannot add %s: a cluster can have at most %d nodes", id, cluster.MaxClusterSize)
		}
	}
}
