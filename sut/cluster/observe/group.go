package observe

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
)

// metaGroup is the Raft group of all nodes with JetStream in one domain.
const metaGroup = "meta"

// inDomain cannot be part of a group's name: no stream and no consumer has a space in its name.
const inDomain = " in "

// InDomain names a group in the JetStream domain of a leaf cluster: "meta in edge", "BUS/ORDERS in
// edge". Groups of the hubs have the domain "", and keep their names.
func InDomain(group, domain string) string {
	if domain == "" {
		return group
	}
	return group + inDomain + domain
}

// Domain returns the domain of a node's groups, for [InDomain].
func Domain(t cluster.Topology, id cluster.NodeID) string {
	if site, _ := t.SiteOf(id); site.LeafOf != "" {
		return site.Domain
	}
	return ""
}

// group is a Raft group that a caller has named.
type group struct{ name, domain string }

// findGroup also takes the name of the hubs' domain.
func findGroup(t cluster.Topology, name string) group {
	i := strings.LastIndex(name, inDomain)
	if i < 0 || strings.Contains(name[i:], "/") { // the words are part of an account's name
		return group{name: name}
	}
	g := group{name[:i], name[i+len(inDomain):]}
	if hubs := t.Hubs(); len(hubs) > 0 && hubs[0].Domain == g.domain {
		g.domain = ""
	}
	return g
}

func (g group) String() string { return InDomain(g.name, g.domain) }

// views asks all nodes for what they know of the group.
func (g group) views(ctx context.Context, c cluster.Cluster) []View {
	if strings.Count(g.name, "/") > 1 {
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

// Leader finds the leader of a group: "meta", "ACCOUNT/STREAM" or "ACCOUNT/STREAM/CONSUMER"; see
// also [InDomain]. It believes only the leader itself. If two nodes claim to lead, it returns the
// one that more nodes follow. A node that is alone in its domain has no Raft, and leads everything.
func Leader(ctx context.Context, c cluster.Cluster, group string) (cluster.NodeID, error) {
	g := findGroup(c.Spec().Topology, group)
	return leaderOf(g.views(ctx, c), g)
}

func leaderOf(vs []View, g group) (cluster.NodeID, error) {
	votes, self, known := map[string]int{}, map[string]bool{}, false
	for i := range vs {
		l, ok := vs[i].leader(g)
		known = known || ok
		if !ok || l == "" {
			continue
		}
		votes[l]++
		if l == string(vs[i].Node) {
			self[l] = true
		}
	}
	best := ""
	for l := range self {
		if best == "" || votes[l] > votes[best] || votes[l] == votes[best] && l < best {
			best = l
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

func (v *View) leader(g group) (leader string, known bool) {
	switch {
	case v.Err != nil || v.domain != g.domain || !v.site.HasJetStream():
		return "", false
	case g.name == metaGroup && v.alone:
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

// replica returns the view's stream or consumer, or nil.
func (v *View) replica(g group) *Stream {
	if i := slices.IndexFunc(v.consumers, func(c Stream) bool { return c.Target == g.String() }); i >= 0 {
		return &v.consumers[i]
	}
	return v.Stream(g.String())
}

// Peers returns the nodes with a replica of a group, leader included. [Leader] says how groups are
// named. A node that does not answer counts if another member names it.
func Peers(ctx context.Context, c cluster.Cluster, group string) ([]cluster.NodeID, error) {
	g := findGroup(c.Spec().Topology, group)
	ids := metaMembers(c, g.domain)
	if g.name != metaGroup {
		found := holders(g.views(ctx, c), g)
		ids = slices.DeleteFunc(ids, func(id cluster.NodeID) bool { return !found[id] })
	}
	if len(ids) == 0 {
		return nil, fmt.Errorf("%s: %w", g, ErrNoGroup)
	}
	return ids, nil
}

func holders(vs []View, g group) map[cluster.NodeID]bool {
	found := map[cluster.NodeID]bool{}
	for _, v := range vs {
		if s := v.replica(g); s != nil {
			found[v.Node] = true
			for _, p := range s.Peers {
				found[cluster.NodeID(p.Name)] = true
			}
		}
	}
	return found
}
