package api

import (
	"slices"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// checkNodesSupportRole rejects a role that starts to use application grants while some node runs a release without
// them. That node would quarantine the role, lock out its users, and delete their push consumers.
func (a *Server) checkNodesSupportRole(old, next access.Role) error {
	if !hasApplicationGrants(next) || hasApplicationGrants(old) {
		return nil
	}
	for _, p := range a.health().Peers {
		if a.users.LacksApplicationGrants(p.Name) {
			return control.Errorf(control.Conflict, "cannot store the role %q: the release of %s does not know object_stores, "+
				"consumers, services, discover, list_streams and the access manage; upgrade all nodes first", next.Name, p.Name)
		}
	}
	return nil
}

// hasApplicationGrants reports whether r uses any of the grants that earlier releases do not know.
func hasApplicationGrants(r access.Role) bool {
	return len(r.ObjectStores)+len(r.Consumers)+len(r.Services) > 0 || r.Discover || r.ListStreams ||
		slices.ContainsFunc(r.Streams, func(g access.StreamGrant) bool { return g.Access == access.StreamManage }) ||
		slices.ContainsFunc(r.Buckets, func(g access.BucketGrant) bool { return g.Access == access.BucketManage })
}
