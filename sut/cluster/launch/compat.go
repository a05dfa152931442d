package launch

import "github.com/unibus/unibus/sut/cluster"

// Knows reports whether node j lists node i in its initial routes.
//
// Deprecated: use [Wire].
func Knows(s cluster.Spec, j, i int) bool {
	if s.SiteKey != nil {
		return (i < s.Size) == (j < s.Size)
	}
	return i < s.Size || i == j
}

// ConnectSites sets the leaf node addresses of node i if the spec has a second site. at returns the addresses on
// which a node accepts leaf connections and at which it is dialled.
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

// SetNodes sets the list of all nodes. all[:members] are cluster members, and the rest are spare nodes.
//
// Deprecated: use [Members.SetLayout].
func (m *Members) SetNodes(all []cluster.Node, members int) {
	m.all, m.now = all, all[:members:members]
}
