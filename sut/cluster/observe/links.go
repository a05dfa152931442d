package observe

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"

	"github.com/unibus/unibus/sut/cluster"
)

// This file checks the connections between clusters while the harness waits for convergence. Hub clusters connect to
// each other through gateways, and each node of a leaf cluster connects to the hub that its LeafOf names.

// missingLink describes the first gateway or leaf connection in the topology that is not established, or returns
// the zero value if all are. A node's readiness check does not cover these connections.
func missingLink(ctx context.Context, c cluster.Cluster) Unmet {
	t := c.Spec().Topology
	if len(t.Clusters) < 2 {
		return Unmet{}
	}
	var hubs []string // the hub clusters that currently have members
	for _, id := range cluster.IDs(c) {
		if site, _ := t.SiteOf(id); site.LeafOf == "" && !slices.Contains(hubs, site.Name) {
			hubs = append(hubs, site.Name)
		}
	}
	for _, n := range c.Nodes() {
		var why Unmet
		if site, _ := t.SiteOf(n.ID()); site.LeafOf != "" {
			hub, _ := t.Site(site.LeafOf)
			why = missingLeafLink(ctx, n, hub)
		} else if len(hubs) > 1 {
			why = missingGateway(ctx, n, site.Name, hubs)
		}
		if why.Why != "" {
			return why
		}
	}
	return Unmet{}
}

// missingGateway describes the first other hub cluster to which n has no outbound gateway connection, or returns
// the zero value.
func missingGateway(ctx context.Context, n cluster.Node, ownCluster string, hubs []string) Unmet {
	var gatewayz struct {
		Outbound map[string]json.RawMessage `json:"outbound_gateways"`
	}
	if err := GetJSON(ctx, n.Endpoints().Monitor+"/gatewayz", &gatewayz); err != nil {
		return describeNoResponse(n.ID(), err)
	}
	for _, hub := range hubs {
		if hub != ownCluster && gatewayz.Outbound[hub] == nil {
			return unmet(GatewayMissing, "%s has no gateway connection to %s", n.ID(), hub)
		}
	}
	return Unmet{}
}

// missingLeafLink describes the shortfall if n has fewer leaf connections to its hub than it has remotes, or
// returns the zero value. A leaf node has one remote per account.
func missingLeafLink(ctx context.Context, n cluster.Node, hub cluster.Site) Unmet {
	var varz struct {
		Leaf struct {
			Remotes []json.RawMessage `json:"remotes"`
		} `json:"leaf"`
	}
	var leafz struct {
		Links []struct {
			Name cluster.NodeID `json:"name"` // the remote server's name; "" in old releases
		} `json:"leafs"`
	}
	monitor := n.Endpoints().Monitor
	varzErr := GetJSON(ctx, monitor+"/varz", &varz)
	leafzErr := GetJSON(ctx, monitor+"/leafz", &leafz)
	if err := cmp.Or(varzErr, leafzErr); err != nil {
		return describeNoResponse(n.ID(), err)
	}
	links := 0
	for _, l := range leafz.Links {
		if l.Name == "" || slices.Contains(hub.IDs(), l.Name) {
			links++
		}
	}
	if want := max(1, len(varz.Leaf.Remotes)); links < want {
		return unmet(LeafLinkMissing, "%s has %d of %d leaf links to %s", n.ID(), links, want, hub.Name)
	}
	return Unmet{}
}

// describeNoResponse describes a node whose monitoring request failed.
func describeNoResponse(id cluster.NodeID, err error) Unmet {
	return unmet(NodeSilent, "%s does not answer: %v", id, err)
}
