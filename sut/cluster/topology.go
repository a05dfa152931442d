package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
)

// Limits of a topology. Spare nodes count.
const (
	MaxClusterSize = 9  // nodes of one cluster
	MaxNodes       = 24 // nodes of all clusters
)

// Topology is the shape of a deployment. Gateways join all clusters that are no leaves.
//
//	east: n1 n2 n3 ══ gateways ══ west: n4 n5 n6
//	        ^
//	        └── leaf link ── leaf1
type Topology struct {
	Clusters []Site `json:"clusters"`
	// DNS makes nodes dial each other by name, so that one can return with another address. See
	// [Relocatable].
	DNS bool `json:"dns,omitempty"`
}

// Site is one NATS cluster of a topology: nodes with routes to each other. It may be a single node.
type Site struct {
	Name  string     `json:"name,omitempty"` // "" is for the only cluster, and keeps the configuration's name
	Nodes []NodeSpec `json:"nodes"`
	// LeafOf names the cluster that the nodes connect to as leaf nodes; "" for none. Leaf nodes without
	// a Domain have no JetStream: their clients use that of the hub.
	LeafOf string `json:"leaf_of,omitempty"`
	Domain string `json:"domain,omitempty"` // of JetStream; clusters with gateways share one
}

// NodeSpec describes one node.
type NodeSpec struct {
	ID     NodeID        `json:"id"`
	Spare  bool          `json:"spare,omitempty"`  // the others do not know it until it joins, see [Resizable]
	Tags   []string      `json:"tags,omitempty"`   // server_tags
	Build  string        `json:"build,omitempty"`  // a key of Spec.Builds; "" for Spec.Build
	Config *ServerConfig `json:"config,omitempty"` // nil for Spec.Config
}

// Link is a kind of connection. Each has a port of its own.
type Link string

// Kinds of links.
const (
	LinkClient  Link = "client"
	LinkRoute   Link = "route"
	LinkGateway Link = "gateway"
	LinkLeaf    Link = "leaf"
)

// Port is where a node with a host of its own listens for this kind of link.
func (l Link) Port() int {
	return map[Link]int{LinkClient: 4222, LinkRoute: 6222, LinkGateway: 7222, LinkLeaf: 7422}[l]
}

// Numbered returns count nodes from n<first> on.
func Numbered(first, count int) []NodeSpec {
	var nodes []NodeSpec
	for i := range count {
		nodes = append(nodes, NodeSpec{ID: NodeID("n" + strconv.Itoa(first+i))})
	}
	return nodes
}

// Single is one cluster of n1, n2, ... and then the spare nodes.
func Single(size, spare int) Topology {
	nodes := Numbered(1, size+spare)
	for i := size; i < len(nodes); i++ {
		nodes[i].Spare = true
	}
	return Topology{Clusters: []Site{{Nodes: nodes}}}
}

// Layout returns Topology, or the one that Size, Spare, Names and SiteKey are short for.
func (s Spec) Layout() Topology {
	if len(s.Topology.Clusters) > 0 {
		return s.Topology
	}
	size := cmp.Or(s.Size, DefaultSize)
	t := Single(size, s.Spare)
	nodes := t.Clusters[0].Nodes
	for i, id := range s.Names[:min(len(s.Names), len(nodes))] {
		nodes[i].ID = id
	}
	if s.SiteKey != nil && s.Spare > 0 {
		t.Clusters = []Site{{Name: "unibus", Nodes: nodes[:size]}, {Name: "second", Nodes: nodes[size:], LeafOf: "unibus"}}
	}
	return t
}

// BuildOf returns what a node runs at first.
func (s Spec) BuildOf(id NodeID) Build {
	n, _ := s.Layout().Node(id)
	if b, ok := s.Builds[n.Build]; ok {
		return b
	}
	return s.Build
}

// ConfigOf returns the user's configuration that a node has at first; nil for the harness's own.
func (s Spec) ConfigOf(id NodeID) *ServerConfig {
	n, _ := s.Layout().Node(id)
	return cmp.Or(n.Config, s.Config)
}

// Nodes lists the nodes of all clusters, spare ones too.
func (t Topology) Nodes() []NodeSpec {
	var all []NodeSpec
	for _, c := range t.Clusters {
		all = append(all, c.Nodes...)
	}
	return all
}

// Members lists the nodes that are not spare.
func (t Topology) Members() []NodeID { return Site{Nodes: t.Nodes()}.Members() }

// Node finds a node.
func (t Topology) Node(id NodeID) (NodeSpec, bool) {
	for _, n := range t.Nodes() {
		if n.ID == id {
			return n, true
		}
	}
	return NodeSpec{}, false
}

// Site finds a cluster by its name.
func (t Topology) Site(name string) (Site, bool) {
	return t.find(func(c Site) bool { return c.Name == name })
}

// SiteOf finds the cluster of a node.
func (t Topology) SiteOf(id NodeID) (Site, bool) {
	return t.find(func(c Site) bool { return slices.Contains(c.IDs(), id) })
}

func (t Topology) find(match func(Site) bool) (Site, bool) {
	if i := slices.IndexFunc(t.Clusters, match); i >= 0 {
		return t.Clusters[i], true
	}
	return Site{}, false
}

// Hubs lists the clusters that are no leaves.
func (t Topology) Hubs() []Site {
	return slices.DeleteFunc(slices.Clone(t.Clusters), func(c Site) bool { return c.LeafOf != "" })
}

// Between returns the kind of link that joins two nodes, or "" if they do not connect.
func (t Topology) Between(a, b NodeID) Link {
	x, okA := t.SiteOf(a)
	y, okB := t.SiteOf(b)
	switch {
	case !okA || !okB || a == b:
		return ""
	case x.Name == y.Name:
		return LinkRoute
	case x.LeafOf == "" && y.LeafOf == "":
		return LinkGateway
	case x.LeafOf == y.Name || y.LeafOf == x.Name:
		return LinkLeaf
	}
	return ""
}

// MetaGroups returns the clusters that share a meta leader: first the hubs, then each leaf cluster
// with a domain. A group of one node has no Raft.
func (t Topology) MetaGroups() [][]Site {
	groups := [][]Site{t.Hubs()}
	for _, c := range t.Clusters {
		if c.LeafOf != "" && c.Domain != "" {
			groups = append(groups, []Site{c})
		}
	}
	return groups
}

// IDs lists all nodes of the cluster, spare ones too.
func (c Site) IDs() []NodeID {
	var ids []NodeID
	for _, n := range c.Nodes {
		ids = append(ids, n.ID)
	}
	return ids
}

// Members lists the nodes that are not spare.
func (c Site) Members() []NodeID {
	return Site{Nodes: slices.DeleteFunc(slices.Clone(c.Nodes), func(n NodeSpec) bool { return n.Spare })}.IDs()
}

// HasJetStream reports whether the nodes store streams.
func (c Site) HasJetStream() bool { return c.LeafOf == "" || c.Domain != "" }

// validName is for nodes, clusters and domains. Names become parts of paths, subjects and host names.
var validName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_-]{0,62}$`)

// Check returns why the topology cannot be built.
func (t Topology) Check() error {
	hubs := t.Hubs()
	if len(hubs) == 0 {
		return errors.New("the topology needs a cluster that is no leaf")
	}
	if n := len(t.Nodes()); n > MaxNodes {
		return fmt.Errorf("the topology has %d nodes, and the limit is %d", n, MaxNodes)
	}
	nodes, names, domains := map[NodeID]bool{}, map[string]bool{}, map[string]bool{hubs[0].Domain: true}
	for _, c := range t.Clusters {
		if err := t.checkSite(c); err != nil {
			return err
		}
		switch {
		case names[c.Name]:
			return fmt.Errorf("two clusters are called %s", c.Name)
		case c.LeafOf == "" && c.Domain != hubs[0].Domain:
			return fmt.Errorf("gateways join %s and %s, so they need the same domain", hubs[0].Name, c.Name)
		case c.LeafOf != "" && c.Domain != "" && domains[c.Domain]:
			return fmt.Errorf("the domain %s of %s is in use already", c.Domain, c.Name)
		}
		names[c.Name], domains[c.Domain] = true, true
		for _, id := range c.IDs() {
			if !validName.MatchString(string(id)) {
				return invalidName("node", string(id))
			}
			if nodes[id] {
				return fmt.Errorf("two nodes are called %s", id)
			}
			nodes[id] = true
		}
	}
	return nil
}

func (t Topology) checkSite(c Site) error {
	label := cmp.Or(c.Name, "the cluster")
	switch {
	case len(c.Nodes) < 1 || len(c.Nodes) > MaxClusterSize:
		return fmt.Errorf("%s has %d nodes: a cluster has 1 to %d", label, len(c.Nodes), MaxClusterSize)
	case c.Name == "" && len(t.Clusters) > 1:
		return errors.New("each of several clusters needs a name")
	case c.Name != "" && !validName.MatchString(c.Name):
		return invalidName("cluster", c.Name)
	case c.Domain != "" && !validName.MatchString(c.Domain):
		return invalidName("domain", c.Domain)
	}
	for at, hops := c, 0; at.LeafOf != ""; hops++ {
		hub, ok := t.Site(at.LeafOf)
		if !ok {
			return fmt.Errorf("%s is a leaf of %s, but no cluster has that name", at.Name, at.LeafOf)
		}
		if hops == len(t.Clusters) {
			return fmt.Errorf("the leaf links of %s form a loop", c.Name)
		}
		at = hub
	}
	return nil
}

func invalidName(of, name string) error {
	return fmt.Errorf("%q cannot name a %s: use up to 63 letters, digits, '-' and '_'", name, of)
}
