package access

import (
	"fmt"
	"maps"
	"slices"
)

// This file keeps the roles of earlier releases: those that they stored, and what they showed.

// reservedRole reports whether no record may have the name. [RoleSite] was free before it was built
// in, so a record takes its place.
func reservedRole(name string) bool {
	_, taken := builtin(name)
	return taken && name != RoleSite
}

// loadRole parses a stored role. A grant on the stream [noDomain] was valid once: it is left out,
// and the rest of the role holds.
func loadRole(r Record) (*role, error) {
	var stored Role
	if err := parse(r.Value, &stored); err != nil {
		return nil, err
	}
	kept, unsafe := stored, func(g StreamGrant) bool { return g.Name == noDomain }
	out := &role{revision: r.Revision}
	if slices.ContainsFunc(stored.Streams, unsafe) {
		kept.Streams, out.whole = slices.DeleteFunc(slices.Clone(stored.Streams), unsafe), &stored
	}
	if err := kept.checkUnder(r.Key); err != nil {
		return nil, err
	}
	out.Role, out.permissions = kept, rolePermissions(kept)
	return out, nil
}

// record returns the role as it is stored.
func (r *role) record() Role {
	if r.whole != nil {
		return *r.whole
	}
	return r.Role
}

// trimmedRoles lists the roles of which a grant is left out.
func (x *Index) trimmedRoles() (all []Quarantine) {
	for _, name := range slices.Sorted(maps.Keys(x.roles)) {
		if r := x.roles[name]; r.whole != nil {
			all = append(all, Quarantine{Bucket: Roles, Key: name, Revision: r.revision, Why: fmt.Sprintf(
				"on the stream %q only, which would open every stream; the rest of the role is in force: "+
					"put it again without that grant", noDomain)})
		}
	}
	return all
}

// UnreadRoles lists the roles that were quarantined in the snapshot, which has no value of them. The
// release that wrote it may have refused what this one accepts. Pass their records to
// [Index.ReadRole].
func (x *Index) UnreadRoles() []string {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return slices.Collect(maps.Keys(x.unreadRoles))
}

// ReadRole supplies the value of an unread role. It ignores a record of another revision, which
// [Index.Apply] gets in its turn.
func (x *Index) ReadRole(r Record) []Effect {
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.unreadRoles, r.Key)
	if q, ok := x.quarantine[Roles][r.Key]; !ok || q.Revision != r.Revision {
		return nil
	}
	return x.apply(r)
}

// displayed returns a role as programs read it. Those written against 0.5.0 expect admin to name three
// limits. The role itself names none, so that a node's configuration can raise them.
func displayed(r Role) Role {
	if r.Name == RoleAdmin {
		r.Limits = defaultLimits
		r.Limits.Payload = 0
	}
	return r
}
