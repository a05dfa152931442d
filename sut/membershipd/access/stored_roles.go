package access

import (
	"fmt"
	"maps"
	"slices"
)

// This file loads roles that earlier releases stored but that would now be rejected.
//
// The Index is a node's in-memory copy of the users and roles, and is saved to disk as a snapshot. A record that it
// rejects is "quarantined": it has no effect, and is reported to administrators.

// reservedRole reports whether name belongs to a built-in role that a stored role may not replace. [RoleSite] is the
// exception: users could choose that name before the role was built in, so a stored role takes precedence.
func reservedRole(name string) bool {
	_, taken := builtin(name)
	return taken && name != RoleSite
}

// loadRole parses and validates a stored role. It ignores a grant on the stream named [noDomain], which earlier
// releases accepted; the rest of the role still applies.
//
// noDomain is "_", which stands for "no JetStream domain" in ack subjects. The ack subjects of a stream with that
// name, $JS.ACK._.>, therefore cover those of every stream.
func loadRole(r Record) (*role, error) {
	var stored Role
	if err := parse(r.Value, &stored); err != nil {
		return nil, err
	}
	kept := stored
	opensAllStreams := func(g StreamGrant) bool { return g.Name == noDomain }
	out := &role{revision: r.Revision}
	if slices.ContainsFunc(stored.Streams, opensAllStreams) {
		kept.Streams = slices.DeleteFunc(slices.Clone(stored.Streams), opensAllStreams)
		out.whole = &stored // set only if a grant is ignored
	}
	if err := kept.checkUnder(r.Key); err != nil { // validates the role as stored under this key
		return nil, err
	}
	out.Role, out.permissions = kept, rolePermissions(kept)
	return out, nil
}

// record returns the role as it is stored, including any grant that loadRole ignored.
func (r *role) record() Role {
	if r.whole != nil {
		return *r.whole
	}
	return r.Role
}

// trimmedRoles returns a quarantine entry for each role with a grant that loadRole ignored.
func (x *Index) trimmedRoles() (all []Quarantine) {
	for _, name := range slices.Sorted(maps.Keys(x.roles)) {
		if r := x.roles[name]; r.whole != nil {
			all = append(all, Quarantine{Bucket: Roles, Key: name, Revision: r.revision, Why: fmt.Sprintf(
				"on the stream %q only, which would open every stream; the rest of the role is applied: "+
					"put it again without that grant", noDomain)})
		}
	}
	return all
}

// UnreadRoles lists the roles that were quarantined in the snapshot from which the index was loaded. The snapshot does
// not contain their values, and this release may accept a role that the snapshot's writer rejected. The caller should
// fetch these records and pass them to [Index.ReadRole].
func (x *Index) UnreadRoles() []string {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return slices.Collect(maps.Keys(x.unreadRoles))
}

// ReadRole supplies the record of a role listed by [Index.UnreadRoles]. It ignores a record whose revision differs
// from the quarantined one, because [Index.Apply] will receive that record in order.
func (x *Index) ReadRole(r Record) []Effect {
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.unreadRoles, r.Key)
	if q, ok := x.quarantine[Roles][r.Key]; !ok || q.Revision != r.Revision {
		return nil
	}
	return x.apply(r)
}
