package launch

import "github.com/unibus/unibus/sut/cluster"

// Knows reports whether node i of a cluster is in the routes of node j from the start.
//
// Deprecated: use [Wire].
func Knows(s cluster.Spec, j, i int) bool {
	if s.SiteKey != nil {
		return (i < s.Size) == (j < s.Size)
	}
	return i < s.Size || i == j
}

// ConnectSites fills in what node i needs for a second site, if there is one.
//
// Deprecated: use [Wire].
func (a *Addresses) ConnectSites(s cluster.Spec, i int, at func(i int) (listen, dial string)) {
	switch {
	case s.SiteKey == nil:
	case i < s.Size:
		a.Leafnodes, _ = at(i)
	default:
		for first := range s.Size {
			_, dial := at(first)
			a.FirstSite = append(a.FirstSite, dial)
		}
	}
}

// SetNodes sets all nodes. The first of them are members.
//
// Deprecated: use [Members.SetLayout].
func (m *Members) SetNodes(all []cluster.Node, members int) {
	m.all, m.now = all, all[:members:members]
}
