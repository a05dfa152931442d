package launch

import (
	"net"
	"slices"
	"strconv"

	"github.com/unibus/unibus/sut/cluster"
)

// This file derives a node's addresses from the topology, in the same way for every backend (processes, containers or
// the simulation). A site is one cluster, and a hub is a site that is not a leaf of another.

// Network tells [Wire] how the nodes of a backend reach each other. All results have the form host:port.
type Network interface {
	// Listen returns the address on which a node accepts a kind of link.
	Listen(id cluster.NodeID, l cluster.Link) string
	// Dial returns the address at which one node reaches another.
	Dial(from, to cluster.NodeID, l cluster.Link) string
	// Advertise returns the address that a node tells others to dial, or "" to let the node choose.
	Advertise(id cluster.NodeID, l cluster.Link) string
}

// PortWebsocket is the WebSocket port of a node that has a host to itself.
const PortWebsocket = 8443

// Hosts is the [Network] of nodes that each have their own host, and therefore use the standard ports. The
// function returns the name or IP address of a node's host.
type Hosts func(cluster.NodeID) string

// Listen returns a wildcard address, because a host's IP address may change.
func (h Hosts) Listen(_ cluster.NodeID, l cluster.Link) string { return hostPort("0.0.0.0", l) }

// Dial returns the address of the target node, which is the same from every node.
func (h Hosts) Dial(_, to cluster.NodeID, l cluster.Link) string { return hostPort(h(to), l) }

// Advertise returns the same address as Dial, because peers verify the node's certificate against that name.
func (h Hosts) Advertise(id cluster.NodeID, l cluster.Link) string { return hostPort(h(id), l) }

func hostPort(host string, l cluster.Link) string {
	return net.JoinHostPort(host, strconv.Itoa(l.Port()))
}

// Wire returns the addresses that a node listens on, advertises and dials in a topology. The caller sets HTTP,
// Monitor and Websocket.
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
		Routes: dial(routePeers(site, id), cluster.LinkRoute),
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
		// FirstSite holds the addresses at which a leaf node dials its hub.
		a.FirstSite = dial(hubDialOrder(t, hub, id), cluster.LinkLeaf)
	}
	return a
}

// routePeers lists the nodes in a node's configured routes. A member lists all members. A spare node, which joins its
// cluster only later, lists the members, itself and the spare nodes before it. In a cluster that has only spare nodes,
// each node lists them all.
func routePeers(site cluster.Site, id cluster.NodeID) []cluster.NodeID {
	all, members := site.IDs(), site.Members()
	switch {
	case len(members) == 0:
		return all
	case slices.Contains(members, id):
		return members
	}
	later := site.IDs()[slices.Index(all, id)+1:] // a separate slice, because DeleteFunc overwrites all
	return slices.DeleteFunc(all, func(o cluster.NodeID) bool {
		return slices.Contains(later, o) && !slices.Contains(members, o)
	})
}

// hubDialOrder lists a hub's members in the order in which a leaf node tries them. The i-th leaf node starts with
// the i-th member, so that traffic between leaf nodes also crosses the hub's routes.
func hubDialOrder(t cluster.Topology, hub cluster.Site, leaf cluster.NodeID) []cluster.NodeID {
	var leaves []cluster.NodeID
	for _, c := range leavesOf(t, hub) {
		leaves = append(leaves, c.IDs()...)
	}
	members := hub.Members()
	first := slices.Index(leaves, leaf) % max(1, len(members))
	return slices.Concat(members[first:], members[:first])
}

// leavesOf lists the clusters that connect to hub as leaf nodes.
func leavesOf(t cluster.Topology, hub cluster.Site) []cluster.Site {
	return slices.DeleteFunc(slices.Clone(t.Clusters), func(c cluster.Site) bool {
		return c.LeafOf == "" || c.LeafOf != hub.Name
	})
}
