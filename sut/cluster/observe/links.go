package observe

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/unibus/unibus/sut/cluster"
)

// This file checks the connections between clusters while the harness waits for convergence. Hub clusters connect to
// each other through gateways, and each node of a leaf cluster connects to the hub that its LeafOf names.

// missingLink describes the first gateway or leaf connection in the topology that is not established, or returns
// "" if all are. A node's readiness check does not cover these connections.
func missingLink(ctx context.Context, c cluster.Cluster) string {
	t := c.Spec().Topology
	if len(t.Clusters) < 2 {
		return ""
	}
	var hubs []string // the hub clusters that currently have members
	for _, id := range cluster.IDs(c) {
		if site, _ := t.SiteOf(id); site.LeafOf == "" && !slices.Contains(hubs, site.Name) {
			hubs = append(hubs, site.Name)
		}
	}
	for _, n := range c.Nodes() {
		var why string
		if site, _ := t.SiteOf(n.ID()); site.LeafOf != "" {
			hub, _ := t.Site(site.LeafOf)
			why = missingLeafLink(ctx, n, hub)
		} else if len(hubs) > 1 {
			why = missingGateway(ctx, n, site.Name, hubs)
		}
		if why != "" {
			return why
		}
	}
	return ""
}

// missingGateway describes the first other hub cluster to which n has no outbound gateway connection, or returns
// "".
func missingGateway(ctx context.Context, n cluster.Node, ownCluster string, hubs []string) string {
	var gatewayz struct {
		Outbound map[string]json.RawMessage `json:"outbound_gateways"`
	}
	if err := GetJSON(ctx, n.Endpoints().Monitor+"/gatewayz", &gatewayz); err != nil {
		return describeNoResponse(n.ID(), err)
	}
	for _, hub := range hubs {
		if hub != ownCluster && gatewayz.Outbound[hub] == nil {
			return fmt.Sprintf("%s has no gateway connection to %s", n.ID(), hub)
		}
	}
	return ""
}

// missingLeafLink describes the shortfall if n has fewer leaf connections to its hub than it has remotes, or
// returns "". A leaf node has one remote per account.
func missingLeafLink(ctx context.Context, n cluster.Node, hub cluster.Site) string {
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
		return fmt.Sprintf("%s has %d of %d leaf links to %s", n.ID(), links, want, hub.Name)
	}
	return ""
}

// describeNoResponse describes a node whose monitoring request failed.
func describeNoResponse(id cluster.NodeID, err error) string {
	return fmt.Sprintf("%s does not answer: %v", id, err)
}
