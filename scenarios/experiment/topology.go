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

// defaultHub names the first of several clusters.
const defaultHub = "hub"

// topology returns the clusters, with the nodes that steps add. The nodes of clusters are n1, n2
// and so on. A leaf node has the name of its leaf, and those of a leaf cluster are NAME-1, NAME-2
// and so on.
func (f *File) topology(p *Problems) cluster.Topology {
	top, nodes := f.layout(p)
	for _, s := range top.Clusters {
		for i, spec := range s.Nodes {
			n := nodes[spec.ID]
			s.Nodes[i].Config, s.Nodes[i].Tags = f.configs[spec.ID], n.Tags
			if server := f.server(n.Server); server != f.Server() {
				s.Nodes[i].Build = server
			}
		}
	}
	return top
}

// layout returns the bare topology, and all that the file says about each node.
func (f *File) layout(p *Problems) (cluster.Topology, map[cluster.NodeID]node) {
	c := f.Cluster
	if len(c.Gateways)+len(c.Leafs) > 0 {
		c.Name = cmp.Or(c.Name, setting(f.Settings, "cluster", "name"), defaultHub)
		c.Domain = cmp.Or(c.Domain, setting(f.Settings, "jetstream", "domain"))
	}
	first := site{Name: c.Name, Size: c.Size, node: node{Line: c.Line, Tags: c.Tags}}
	top, settings := cluster.Topology{DNS: c.DNS}, []node(nil) // of each cluster
	for _, s := range append([]site{first}, c.Gateways...) {
		if s.Name == "" && len(c.Gateways) > 0 {
			p.at(s.Line, "a cluster in 'gateways' needs a name")
		}
		nodes := cluster.Numbered(len(top.Nodes())+1, cmp.Or(s.Size, c.Size, cluster.DefaultSize))
		top.Clusters = append(top.Clusters, cluster.Site{Name: s.Name, Nodes: nodes, Domain: c.Domain})
		settings = append(settings, s.node)
	}
	for i, l := range c.Leafs {
		s := l.cluster(i, first.Name)
		if own := setting(f.configs[s.Nodes[0].ID], "jetstream", "domain"); own != c.Domain {
			s.Domain = cmp.Or(s.Domain, own)
		}
		top.Clusters = append(top.Clusters, s)
		settings = append(settings, l.node)
	}
	for _, x := range f.Faults {
		addSpares(p, &top, x)
	}
	nodes := map[cluster.NodeID]node{}
	for i, s := range top.Clusters {
		common := c.node().with(settings[i])
		common.leaf = s.LeafOf != ""
		for _, n := range s.Nodes {
			nodes[n.ID] = common.with(c.Nodes[string(n.ID)])
		}
	}
	for _, name := range slices.Sorted(maps.Keys(c.Nodes)) {
		if _, ok := top.Node(cluster.NodeID(name)); !ok {
			all := cluster.Names(cluster.Site{Nodes: top.Nodes()}.IDs())
			p.at(c.Nodes[name].Line, "there is no node %s; the nodes are %s", name, strings.Join(all, ", "))
		}
	}
	return top, nodes
}

// setting returns a word from a block of a configuration, or "".
func setting(c *cluster.ServerConfig, block, key string) string {
	if c == nil {
		return ""
	}
	inner, _ := c.Settings[block].(cluster.Settings)
	word, _ := inner[key].(string)
	return word
}

// cluster returns the leaf with this index in the list.
func (l leaf) cluster(index int, hub string) cluster.Site {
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

// node is what all nodes inherit.
func (c Cluster) node() node {
	return node{Line: c.Line, Server: c.Server, Config: c.Config, Env: c.Env, Args: c.Args}
}

func (n node) configured() bool { return n.Config != "" || len(n.Env) > 0 || n.Args != nil }

// with returns n with what the file says about a part of its nodes. Tags and variables add up.
func (n node) with(part node) node {
	n.Server, n.Config = cmp.Or(part.Server, n.Server), cmp.Or(part.Config, n.Config)
	n.Tags, n.Env = slices.Concat(n.Tags, part.Tags), maps.Collect(maps.All(n.Env))
	maps.Copy(n.Env, part.Env)
	if part.Args != nil {
		n.Args = part.Args
	}
	if part.Config != "" || part.Account != "" {
		n.Account = part.Account
	}
	if part.configured() {
		n.Line, n.own = part.Line, true
	}
	return n
}

// joining returns the target of a step that adds nodes: "n4", or "n7 n8 in west".
func (x Fault) joining() (t faults.Target, ok bool) {
	nodes, site, _ := strings.Cut(x.Target, " in ")
	for _, name := range strings.Fields(nodes) {
		t.Nodes = append(t.Nodes, cluster.NodeID(name))
	}
	t.Cluster = strings.TrimSpace(site)
	d, ok := faults.Lookup(x.Fault)
	return t, ok && len(d.Requires(t, nil).Nodes) > 0
}

func addSpares(p *Problems, top *cluster.Topology, x Fault) {
	t, ok := x.joining()
	if !ok {
		return
	}
	at := 0
	if t.Cluster != "" {
		at = slices.IndexFunc(top.Clusters, func(c cluster.Site) bool { return c.Name == t.Cluster })
	}
	for _, id := range t.Nodes {
		if _, known := top.Node(id); known || at < 0 {
			continue // the step is checked later
		}
		top.Clusters[at].Nodes = append(top.Clusters[at].Nodes, cluster.NodeSpec{ID: id, Spare: true})
		if len(top.Clusters[at].Nodes) > cluster.MaxClusterSize {
			p.at(x.Line, "%s would be one node too many: a cluster has up to %d", id, cluster.MaxClusterSize)
		}
	}
}
