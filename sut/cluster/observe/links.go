package observe

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/unibus/unibus/sut/cluster"
)

// missingLink names the first gateway or leaf link of the topology that is not connected, or
// returns "". A node is ready without them.
func missingLink(ctx context.Context, c cluster.Cluster) string {
	t := c.Spec().Topology
	if len(t.Clusters) < 2 {
		return ""
	}
	var hubs []string // that have members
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

func missingGateway(ctx context.Context, n cluster.Node, own string, hubs []string) string {
	var gatewayz struct {
		Outbound map[string]json.RawMessage `json:"outbound_gateways"`
	}
	if err := GetJSON(ctx, n.Endpoints().Monitor+"/gatewayz", &gatewayz); err != nil {
		return silent(n.ID(), err)
	}
	for _, hub := range hubs {
		if hub != own && gatewayz.Outbound[hub] == nil {
			return fmt.Sprintf("%s has no gateway connection to %s", n.ID(), hub)
		}
	}
	return ""
}

// missingLeafLink demands one link for each remote: a leaf node has one for each of its accounts.
func missingLeafLink(ctx context.Context, n cluster.Node, hub cluster.Site) string {
	var varz struct {
		Leaf struct {
			Remotes []json.RawMessage `json:"remotes"`
		} `json:"leaf"`
	}
	var leafz struct {
		Links []struct {
			Name cluster.NodeID `json:"name"` // of the other end; "" in old releases
		} `json:"leafs"`
	}
	monitor := n.Endpoints().Monitor
	if err := cmp.Or(GetJSON(ctx, monitor+"/varz", &varz), GetJSON(ctx, monitor+"/leafz", &leafz)); err != nil {
		return silent(n.ID(), err)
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

func silent(id cluster.NodeID, err error) string {
	return fmt.Sprintf("%s does not answer: %v", id, err)
}
