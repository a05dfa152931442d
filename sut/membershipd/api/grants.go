package api

import (
	"slices"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// readableByAll refuses a role that a node of an earlier release would quarantine. That node would
// lock the role's users out, and delete their push consumers.
func (a *Server) readableByAll(old, next access.Role) error {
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

func hasApplicationGrants(r access.Role) bool {
	return len(r.ObjectStores)+len(r.Consumers)+len(r.Services) > 0 || r.Discover || r.ListStreams ||
		slices.ContainsFunc(r.Streams, func(g access.StreamGrant) bool { return g.Access == access.StreamManage }) ||
		slices.ContainsFunc(r.Buckets, func(g access.BucketGrant) bool { return g.Access == access.BucketManage })
}
