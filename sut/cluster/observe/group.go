package observe

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
)

// This file names Raft groups, and finds their leaders and members by polling every node for its [View]. Faults use
// it to resolve targets such as "the leader of ORDERS". A site is one cluster of the topology, and a hub is a site
// that is not a leaf of another.

// metaGroup names the Raft group of all JetStream nodes in one domain.
const metaGroup = "meta"

// domainSeparator separates a group's name from its domain. Stream and consumer names cannot contain spaces.
const domainSeparator = " in "

// InDomain qualifies a Raft group's name with the JetStream domain of a leaf cluster, as in "meta in edge" or
// "BUS/ORDERS in edge". For groups in hub clusters, domain is "" and the name is unchanged.
func InDomain(group, domain string) string {
	if domain == "" {
		return group
	}
	return group + domainSeparator + domain
}

// Domain returns the domain to pass to [InDomain] for a node's Raft groups. It is "" for a node in a hub cluster.
func Domain(t cluster.Topology, id cluster.NodeID) string {
	if site, _ := t.SiteOf(id); site.LeafOf != "" {
		return site.Domain
	}
	return ""
}

// groupID identifies a Raft group. Its domain is "" in hub clusters.
type groupID struct{ name, domain string }

// parseGroup parses a name in the format of [InDomain]. It also accepts the hub clusters' domain by name.
func parseGroup(t cluster.Topology, name string) groupID {
	i := strings.LastIndex(name, domainSeparator)
	if i < 0 || strings.Contains(name[i:], "/") { // " in " is part of an account name
		return groupID{name: name}
	}
	g := groupID{name[:i], name[i+len(domainSeparator):]}
	if hubs := t.Hubs(); len(hubs) > 0 && hubs[0].Domain == g.domain {
		g.domain = ""
	}
	return g
}

func (g groupID) String() string { return InDomain(g.name, g.domain) }

// views polls all nodes. It asks for consumers only if the group is a consumer's.
func (g groupID) views(ctx context.Context, c cluster.Cluster) []View {
	if strings.Count(g.name, "/") > 1 { // ACCOUNT/STREAM/CONSUMER
		return all(ctx, c, withConsumers)
	}
	return All(ctx, c)
}

// metaMembers lists the members of the meta group of a domain.
func metaMembers(c cluster.Cluster, domain string) []cluster.NodeID {
	t := c.Spec().Topology
	return slices.DeleteFunc(cluster.IDs(c), func(id cluster.NodeID) bool {
		site, _ := t.SiteOf(id)
		return !site.HasJetStream() || Domain(t, id) != domain
	})
}

// Leader returns the leader of a Raft group, which is named "meta", "ACCOUNT/STREAM" or "ACCOUNT/STREAM/CONSUMER";
// see also [InDomain]. A node counts as the leader only if it says so itself. If several nodes do, Leader returns
// the node that most nodes follow. A node that is alone in its domain does not use Raft, and leads every group.
func Leader(ctx context.Context, c cluster.Cluster, group string) (cluster.NodeID, error) {
	g := parseGroup(c.Spec().Topology, group)
	return leaderOf(g.views(ctx, c), g)
}

func leaderOf(views []View, g groupID) (cluster.NodeID, error) {
	votes := map[string]int{}
	claimsLead := map[string]bool{}
	known := false
	for i := range views {
		leader, ok := views[i].leader(g)
		known = known || ok
		if !ok || leader == "" {
			continue
		}
		votes[leader]++
		if leader == string(views[i].Node) {
			claimsLead[leader] = true
		}
	}
	best := ""
	// A tie goes to the lowest name, so that the result does not depend on the map's order.
	for leader := range claimsLead {
		if best == "" || votes[leader] > votes[best] || votes[leader] == votes[best] && leader < best {
			best = leader
		}
	}
	switch {
	case !known:
		return "", fmt.Errorf("%s: %w", g, ErrNoGroup)
	case best == "":
		return "", fmt.Errorf("%s: %w", g, ErrNoLeader)
	}
	return cluster.NodeID(best), nil
}

// leader returns the group's leader according to this node, and whether the node knows the group at all.
func (v *View) leader(g groupID) (leader string, known bool) {
	switch {
	case v.Err != nil || v.domain != g.domain || !v.site.HasJetStream():
		return "", false
	case g.name == metaGroup && v.alone: // the node runs JetStream without Raft
		return string(v.Node), true
	case g.name == metaGroup:
		return v.MetaLeader, true
	}
	s := v.replica(g)
	if s == nil {
		return "", false
	}
	return s.Leader, true
}

// replica returns the node's replica of the group's stream or consumer, or nil if it has none.
func (v *View) replica(g groupID) *Stream {
	if i := slices.IndexFunc(v.consumers, func(c Stream) bool { return c.Target == g.String() }); i >= 0 {
		return &v.consumers[i]
	}
	return v.Stream(g.String())
}

// Peers returns the nodes that have a replica of a Raft group, including the leader. See [Leader] for group names.
// A node that does not answer is included if another replica lists it as a peer.
func Peers(ctx context.Context, c cluster.Cluster, group string) ([]cluster.NodeID, error) {
	g := parseGroup(c.Spec().Topology, group)
	ids := metaMembers(c, g.domain)
	if g.name != metaGroup {
		found := replicaNodes(g.views(ctx, c), g)
		ids = slices.DeleteFunc(ids, func(id cluster.NodeID) bool { return !found[id] })
	}
	if len(ids) == 0 {
		return nil, fmt.Errorf("%s: %w", g, ErrNoGroup)
	}
	return ids, nil
}

// replicaNodes returns the nodes that report a replica of the group, and the peers that those replicas list.
func replicaNodes(views []View, g groupID) map[cluster.NodeID]bool {
	found := map[cluster.NodeID]bool{}
	for _, v := range views {
		if s := v.replica(g); s != nil {
			found[v.Node] = true
			for _, p := range s.Peers {
				found[cluster.NodeID(p.Name)] = true
			}
		}
	}
	return found
}
