package launch

import (
	"net"
	"slices"
	"strconv"

	"github.com/unibus/unibus/sut/cluster"
)

// Network is how the nodes of a backend reach each other. All results are host:port.
type Network interface {
	Listen(id cluster.NodeID, l cluster.Link) string
	Dial(from, to cluster.NodeID, l cluster.Link) string
	// Advertise is what a node tells others to dial; "" leaves it to the node.
	Advertise(id cluster.NodeID, l cluster.Link) string
}

// PortWebsocket is that of a node with a host of its own.
const PortWebsocket = 8443

// Hosts is the network of nodes that have a host each, and so the usual ports. It returns the name
// or address of a node's host.
type Hosts func(cluster.NodeID) string

// Listen is on all addresses, because a host may get another one.
func (h Hosts) Listen(_ cluster.NodeID, l cluster.Link) string { return hostPort("0.0.0.0", l) }

// Dial is the same from every node.
func (h Hosts) Dial(_, to cluster.NodeID, l cluster.Link) string { return hostPort(h(to), l) }

// Advertise is what the others dial anyway: nodes check a certificate for that name.
func (h Hosts) Advertise(id cluster.NodeID, l cluster.Link) string { return hostPort(h(id), l) }

func hostPort(host string, l cluster.Link) string {
	return net.JoinHostPort(host, strconv.Itoa(l.Port()))
}

// Wire returns the addresses of a node in a topology. The caller adds HTTP, Monitor and Websocket.
func Wire(t cluster.Topology, id cluster.NodeID, n Network) Addresses {
	site, _ := t.SiteOf(id)
	dial := func(nodes []cluster.NodeID, l cluster.Link) (addresses []string) {
		for _, to := range nodes {
			addresses = append(addresses, n.Dial(id, to, l))
		}
		return addresses
	}
	a := Addresses{
		Client: n.Listen(id, cluster.LinkClient), ClientAdvertise: n.Advertise(id, cluster.LinkClient),
		Cluster: n.Listen(id, cluster.LinkRoute), ClusterAdvertise: n.Advertise(id, cluster.LinkRoute),
		Routes: dial(known(site, id), cluster.LinkRoute),
	}
	if hubs := t.Hubs(); site.LeafOf == "" && len(hubs) > 1 {
		a.Gateway, a.GatewayAdvertise = n.Listen(id, cluster.LinkGateway), n.Advertise(id, cluster.LinkGateway)
		for _, hub := range hubs {
			if hub.Name != site.Name {
				a.Gateways = append(a.Gateways, Gateway{hub.Name, dial(hub.Members(), cluster.LinkGateway)})
			}
		}
	}
	if len(leavesOf(t, site)) > 0 {
		a.Leafnodes, a.LeafnodesAdvertise = n.Listen(id, cluster.LinkLeaf), n.Advertise(id, cluster.LinkLeaf)
	}
	if site.LeafOf != "" {
		hub, _ := t.Site(site.LeafOf)
		a.FirstSite = dial(spread(t, hub, id), cluster.LinkLeaf)
	}
	return a
}

// known lists the nodes in the routes of a node. Members know each other. A spare node also knows
// itself and the spare nodes before it, or all if the whole cluster starts later.
func known(site cluster.Site, id cluster.NodeID) []cluster.NodeID {
	all, members := site.IDs(), site.Members()
	switch {
	case len(members) == 0:
		return all
	case slices.Contains(members, id):
		return members
	}
	later := site.IDs()[slices.Index(all, id)+1:]
	return slices.DeleteFunc(all, func(o cluster.NodeID) bool {
		return slices.Contains(later, o) && !slices.Contains(members, o)
	})
}

// spread lists the members of a hub in the order in which a leaf node tries them. The i-th leaf node
// begins with the i-th member, so that traffic between leaves crosses routes too.
func spread(t cluster.Topology, hub cluster.Site, leaf cluster.NodeID) []cluster.NodeID {
	var leaves []cluster.NodeID
	for _, c := range leavesOf(t, hub) {
		leaves = append(leaves, c.IDs()...)
	}
	members := hub.Members()
	first := slices.Index(leaves, leaf) % max(1, len(members))
	return slices.Concat(members[first:], members[:first])
}

func leavesOf(t cluster.Topology, hub cluster.Site) []cluster.Site {
	return slices.DeleteFunc(slices.Clone(t.Clusters), func(c cluster.Site) bool {
		return c.LeafOf == "" || c.LeafOf != hub.Name
	})
}
