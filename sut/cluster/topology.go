package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
)

// This file describes the shape of the NATS deployment that a test starts. Backends start and connect nodes according
// to a Topology, and test plans are validated against it before any node runs.

// Size limits of a topology, including spare nodes.
const (
	MaxClusterSize = 9  // nodes in one cluster
	MaxNodes       = 24 // nodes in all clusters together
)

// Topology describes a deployment's clusters and the connections between them. A cluster is either a leaf of another
// cluster or a hub. All hubs are connected to each other by gateways.
//
//	east: n1 n2 n3 ══ gateways ══ west: n4 n5 n6
//	        ^
//	        └── leaf link ── leaf1
type Topology struct {
	Clusters []Site `json:"clusters"`
	// DNS makes nodes dial each other by name, so that a node can restart with a different IP address. See
	// [Relocatable].
	DNS bool `json:"dns,omitempty"`
}

// Site is one NATS cluster of a topology: nodes with routes to each other. It may be a single node.
type Site struct {
	Name  string     `json:"name,omitempty"` // a sole cluster may use "" to keep its configured name
	Nodes []NodeSpec `json:"nodes"`
	// LeafOf names the cluster that the nodes connect to as leaf nodes; "" for a hub. Leaf nodes without a Domain have
	// no JetStream, and their clients use the hub's JetStream.
	LeafOf string `json:"leaf_of,omitempty"`
	Domain string `json:"domain,omitempty"` // the JetStream domain; the same for all hubs
}

// NodeSpec describes one node.
type NodeSpec struct {
	ID     NodeID        `json:"id"`
	Spare  bool          `json:"spare,omitempty"`  // not a member until it joins; see [Resizable]
	Tags   []string      `json:"tags,omitempty"`   // server_tags
	Build  string        `json:"build,omitempty"`  // a key of Spec.Builds; "" for Spec.Build
	Config *ServerConfig `json:"config,omitempty"` // nil for Spec.Config
}

// Link is a kind of NATS connection. A node listens on a separate port for each kind.
type Link string

// Kinds of links.
const (
	LinkClient  Link = "client"
	LinkRoute   Link = "route"
	LinkGateway Link = "gateway"
	LinkLeaf    Link = "leaf"
)

// Port returns the standard port for this kind of link, which a node uses if it has a host to itself.
func (l Link) Port() int {
	return map[Link]int{LinkClient: 4222, LinkRoute: 6222, LinkGateway: 7222, LinkLeaf: 7422}[l]
}

// Numbered returns count nodes with consecutive IDs. For example, Numbered(4, 2) returns n4 and n5.
func Numbered(first, count int) []NodeSpec {
	var nodes []NodeSpec
	for i := range count {
		nodes = append(nodes, NodeSpec{ID: NodeID("n" + strconv.Itoa(first+i))})
	}
	return nodes
}

// Single returns a topology of one cluster, with the given numbers of members and spare nodes, named n1, n2, and so
// on.
func Single(size, spare int) Topology {
	nodes := Numbered(1, size+spare)
	for i := size; i < len(nodes); i++ {
		nodes[i].Spare = true
	}
	return Topology{Clusters: []Site{{Nodes: nodes}}}
}

// OrDefault returns t, or one cluster of [DefaultSize] nodes if t is the zero value.
func (t Topology) OrDefault() Topology {
	if len(t.Clusters) == 0 {
		return Single(DefaultSize, 0)
	}
	return t
}

// WithSecondSite moves the spare nodes into a second membershipd cluster, which connects to the members as a leaf. t
// must have one cluster. Without spare nodes, the result is t.OrDefault().
func (t Topology) WithSecondSite() Topology {
	t = t.OrDefault()
	first, second := Site{Name: "unibus"}, Site{Name: "second", LeafOf: "unibus"}
	for _, n := range t.Nodes() {
		if n.Spare {
			second.Nodes = append(second.Nodes, n)
		} else {
			first.Nodes = append(first.Nodes, n)
		}
	}
	if len(second.Nodes) > 0 {
		t.Clusters = []Site{first, second}
	}
	return t
}

// Layout returns the topology by which the nodes are connected. It applies the default size, and SiteKey.
func (s Spec) Layout() Topology {
	if s.SiteKey != nil {
		return s.Topology.WithSecondSite()
	}
	return s.Topology.OrDefault()
}

// BuildOf returns the build that a node runs initially.
func (s Spec) BuildOf(id NodeID) Build {
	n, _ := s.Layout().Node(id)
	if b, ok := s.Builds[n.Build]; ok {
		return b
	}
	return s.Build
}

// ConfigOf returns a node's initial user configuration, or nil if the node uses the harness's configuration.
func (s Spec) ConfigOf(id NodeID) *ServerConfig {
	n, _ := s.Layout().Node(id)
	return cmp.Or(n.Config, s.Config)
}

// Nodes lists the nodes of all clusters, including spare nodes.
func (t Topology) Nodes() []NodeSpec {
	var all []NodeSpec
	for _, c := range t.Clusters {
		all = append(all, c.Nodes...)
	}
	return all
}

// Members lists the nodes that are not spare.
func (t Topology) Members() []NodeID { return Site{Nodes: t.Nodes()}.Members() }

// Node returns the node with the given ID, and whether it exists.
func (t Topology) Node(id NodeID) (NodeSpec, bool) {
	for _, n := range t.Nodes() {
		if n.ID == id {
			return n, true
		}
	}
	return NodeSpec{}, false
}

// Site returns the cluster with the given name, and whether it exists.
func (t Topology) Site(name string) (Site, bool) {
	return t.find(func(c Site) bool { return c.Name == name })
}

// SiteOf returns the cluster that contains a node, and whether there is one.
func (t Topology) SiteOf(id NodeID) (Site, bool) {
	return t.find(func(c Site) bool { return slices.Contains(c.IDs(), id) })
}

func (t Topology) find(match func(Site) bool) (Site, bool) {
	if i := slices.IndexFunc(t.Clusters, match); i >= 0 {
		return t.Clusters[i], true
	}
	return Site{}, false
}

// Hubs lists the clusters that are not leaves of another cluster.
func (t Topology) Hubs() []Site {
	return slices.DeleteFunc(slices.Clone(t.Clusters), func(c Site) bool { return c.LeafOf != "" })
}

// Between returns the kind of link that joins two nodes, or "" if they do not connect.
func (t Topology) Between(a, b NodeID) Link {
	siteA, okA := t.SiteOf(a)
	siteB, okB := t.SiteOf(b)
	switch {
	case !okA || !okB || a == b:
		return ""
	case siteA.Name == siteB.Name:
		return LinkRoute
	case siteA.LeafOf == "" && siteB.LeafOf == "":
		return LinkGateway
	case siteA.LeafOf == siteB.Name || siteB.LeafOf == siteA.Name:
		return LinkLeaf
	}
	return ""
}

// MetaGroups groups the clusters by JetStream meta group: first all hubs together, then each leaf cluster that has
// its own domain. A group that has only one node does not use Raft.
func (t Topology) MetaGroups() [][]Site {
	groups := [][]Site{t.Hubs()}
	for _, c := range t.Clusters {
		if c.LeafOf != "" && c.Domain != "" {
			groups = append(groups, []Site{c})
		}
	}
	return groups
}

// IDs lists the IDs of the cluster's nodes, including spare nodes.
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

// validName matches valid node, cluster and domain names. These names become parts of paths, subjects and host
// names.
var validName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_-]{0,62}$`)

// Check returns an error if the topology is invalid.
func (t Topology) Check() error {
	hubs := t.Hubs()
	if len(hubs) == 0 {
		return errors.New("the topology needs a cluster that is not a leaf of another cluster")
	}
	if n := len(t.Nodes()); n > MaxNodes {
		return fmt.Errorf("the topology has %d nodes, and the limit is %d", n, MaxNodes)
	}
	nodes := map[NodeID]bool{}
	names := map[string]bool{}
	domains := map[string]bool{hubs[0].Domain: true}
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

// checkSite validates one cluster's size and names, and checks that following LeafOf from it ends at a hub.
func (t Topology) checkSite(c Site) error {
	label := cmp.Or(c.Name, "the cluster")
	switch {
	case len(c.Nodes) < 1 || len(c.Nodes) > MaxClusterSize:
		return fmt.Errorf("%s has %d nodes: a cluster has 1 to %d", label, len(c.Nodes), MaxClusterSize)
	case c.Name == "" && len(t.Clusters) > 1:
		return errors.New("each cluster needs a name if the topology has more than one")
	case c.Name != "" && !validName.MatchString(c.Name):
		return invalidName("cluster", c.Name)
	case c.Domain != "" && !validName.MatchString(c.Domain):
		return invalidName("domain", c.Domain)
	}
	for current, hops := c, 0; current.LeafOf != ""; hops++ {
		hub, ok := t.Site(current.LeafOf)
		if !ok {
			return fmt.Errorf("%s is a leaf of %s, but no cluster has that name", current.Name, current.LeafOf)
		}
		if hops == len(t.Clusters) {
			return fmt.Errorf("the leaf links of %s form a loop", c.Name)
		}
		current = hub
	}
	return nil
}

func invalidName(kind, name string) error {
	return fmt.Errorf("%q cannot name a %s: use up to 63 letters, digits, '-' and '_'", name, kind)
}
