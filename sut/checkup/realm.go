package checkup

import "cmp"

// findRealms tells which servers share their streams: the members of one meta group do, and any
// other server is alone. The domain does not say so, because independent servers may have the same
// one, or none. A realm is called after its domain if that is unique, else after a cluster or server.
func (s *snapshot) findRealms() {
	named := map[string][]*node{}
	for i := range s.Nodes {
		named[s.Nodes[i].Name] = append(named[s.Nodes[i].Name], &s.Nodes[i])
	}
	own := func(n *node) site {
		switch {
		case n.Cluster.Name != "" && (n.Cluster.Port != 0 || n.JS != nil && n.JS.Meta != nil):
			return site{n.domain(), n.Cluster.Name}
		case len(named[n.Name]) > 1:
			return site{n.domain(), n.Name + "-" + shortName(n.ID)}
		}
		return site{n.domain(), shortName(n.Name)}
	}
	sites := siteSets{}
	for i := range s.Nodes {
		n := &s.Nodes[i]
		for _, cluster := range n.otherClusters() {
			sites.join(own(n), site{n.domain(), cluster})
		}
		for _, name := range n.metaMembers() {
			if others := named[name]; len(others) == 1 && len(named[n.Name]) == 1 && others[0].domain() == n.domain() {
				sites.join(own(n), own(others[0]))
			}
		}
	}
	first, shared := map[string]site{}, map[string]bool{} // by domain
	for i := range s.Nodes {
		root := sites.root(own(&s.Nodes[i]))
		first[root.domain] = cmp.Or(first[root.domain], root)
		shared[root.domain] = shared[root.domain] || first[root.domain] != root
	}
	for i := range s.Nodes {
		root := sites.root(own(&s.Nodes[i]))
		if s.Nodes[i].Realm = cmp.Or(root.domain, root.name); root.domain != "" && shared[root.domain] {
			s.Nodes[i].Realm += "/" + root.name
		}
	}
}

// site is a cluster or a single server.
type site struct{ domain, name string }

// siteSets is a disjoint-set forest. The root of a set is its first site by name.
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

// otherClusters names the clusters that the server has gateways to, or should have.
func (n *node) otherClusters() (clusters []string) {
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
	return sortedOnce(clusters)
}

// metaMembers names the members of its meta group that the server knows.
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
