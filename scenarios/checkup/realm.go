package checkup

import "cmp"

// This file decides which servers share a namespace of streams, so that the checks do not take two unrelated streams of
// the same name for replicas of one.

// assignRealms sets the Realm of every node. A realm is a set of servers that share one namespace
// of streams: the members of a meta group, or a single standalone server. The JetStream domain does
// not identify a realm, because independent servers may have the same domain, or none.
//
// Each cluster or standalone server starts as a site of its own. Sites in the same domain are
// joined if a gateway or the meta group's peer list connects them. A realm is named after its
// domain ("hub"), after its first site if it has no domain ("east"), or after both if several
// realms share the domain ("hub/east").
func (s *snapshot) assignRealms() {
	nodesByName := map[string][]*node{}
	for i := range s.Nodes {
		nodesByName[s.Nodes[i].Name] = append(nodesByName[s.Nodes[i].Name], &s.Nodes[i])
	}
	// A standalone leaf node reports a cluster name too, so a real cluster also needs a port or a meta
	// group. Standalone servers that share a name are told apart by their IDs.
	siteOf := func(n *node) site {
		switch {
		case n.Cluster.Name != "" && (n.Cluster.Port != 0 || n.JS != nil && n.JS.Meta != nil):
			return site{n.domain(), n.Cluster.Name}
		case len(nodesByName[n.Name]) > 1:
			return site{n.domain(), n.Name + "-" + shortName(n.ID)}
		}
		return site{n.domain(), shortName(n.Name)}
	}
	sites := siteSets{}
	for i := range s.Nodes {
		n := &s.Nodes[i]
		for _, cluster := range n.gatewayClusters() {
			sites.join(siteOf(n), site{n.domain(), cluster})
		}
		for _, name := range n.metaMembers() {
			others := nodesByName[name]
			namesUnique := len(others) == 1 && len(nodesByName[n.Name]) == 1 // peers are listed only by name
			if namesUnique && others[0].domain() == n.domain() {
				sites.join(siteOf(n), siteOf(others[0]))
			}
		}
	}
	// Each set of sites is now a realm. Find the domains that have more than one.
	firstRoot, shared := map[string]site{}, map[string]bool{} // by domain
	for i := range s.Nodes {
		root := sites.root(siteOf(&s.Nodes[i]))
		firstRoot[root.domain] = cmp.Or(firstRoot[root.domain], root)
		shared[root.domain] = shared[root.domain] || firstRoot[root.domain] != root
	}
	for i := range s.Nodes {
		root := sites.root(siteOf(&s.Nodes[i]))
		s.Nodes[i].Realm = cmp.Or(root.domain, root.name)
		if root.domain != "" && shared[root.domain] {
			s.Nodes[i].Realm += "/" + root.name
		}
	}
}

// site is a cluster or a standalone server.
type site struct{ domain, name string }

// siteSets is a disjoint-set forest that maps a site to its parent. The root of a set is the site
// whose name sorts first.
type siteSets map[site]site

func (p siteSets) root(s site) site {
	if parent, ok := p[s]; ok {
		p[s] = p.root(parent)
		return p[s]
	}
	return s
}

func (p siteSets) join(a, b site) {
	if a, b = p.root(a), p.root(b); a.name < b.name {
		p[b] = a
	} else if a != b {
		p[a] = b
	}
}

// gatewayClusters returns the other clusters to which the server has a configured, outbound or
// inbound gateway.
func (n *node) gatewayClusters() (clusters []string) {
	for _, r := range n.Gateway.Remotes {
		if r.Name != n.Gateway.Name {
			clusters = append(clusters, r.Name)
		}
	}
	for name := range n.Gateways.Out {
		clusters = append(clusters, name)
	}
	for name := range n.Gateways.In {
		clusters = append(clusters, name)
	}
	return sortedUnique(clusters)
}

// metaMembers returns the names of the meta leader and the meta group peers that the server knows.
func (n *node) metaMembers() (members []string) {
	if n.JS == nil || n.JS.Meta == nil {
		return nil
	}
	if n.JS.Meta.Leader != "" {
		members = append(members, n.JS.Meta.Leader)
	}
	for _, p := range n.JS.Meta.Peers {
		members = append(members, p.Name)
	}
	return members
}
