// Package rules checks that a change to users, roles, rooms or room members is consistent with the existing records.
// Nodes and clients share these checks: a node runs them before each write, and a client runs them for every step of
// an access file before it applies the first. A room is a named set of subjects that its members share.
package rules

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/unibus/unibus/sut/membershipd/access"
)

// FullPercent is the usage, in percent of its size limit, at which a bucket stops accepting new records.
const FullPercent = 90

// Error codes of the control API.
const (
	invalid  = "invalid"
	notFound = "not_found"
	conflict = "conflict"
)

// Rules checks changes against the records in Index. Its methods change nothing.
type Rules struct {
	Index *access.Index // an in-memory copy of the records
	// IsReservedKey reports whether a key can log in without a user record: a node's key, or a static key, which
	// is listed in a file on the nodes.
	IsReservedKey func(key string) bool
	// NewError builds a control API error. It is injected because the control package imports this one.
	NewError func(code, message string) error
}

func (r Rules) refuse(code, format string, args ...any) error {
	return r.NewError(code, fmt.Sprintf(format, args...))
}

// Encode returns the stored form of a record. It refuses a record that is too large.
func (r Rules) Encode(record any) ([]byte, error) {
	body, err := json.Marshal(record)
	if err != nil {
		return nil, r.refuse(invalid, "encode the record: %v", err)
	}
	if len(body) > access.MaxRecord {
		return nil, r.refuse(invalid, "the record would have %d bytes, and %d is the limit", len(body), access.MaxRecord)
	}
	return body, nil
}

// User returns a user's record, without the user's rooms. It fails if the user does not exist.
func (r Rules) User(name string) (access.StoredUser, error) {
	u, ok := r.Index.UserRecord(name)
	if !ok {
		return u, r.refuse(notFound, "there is no user %q", name)
	}
	return u, nil
}

// CheckAddUser checks a new user. The caller must have established that the name is not taken.
func (r Rules) CheckAddUser(u access.User) error {
	if _, ok := r.Index.QuarantinedUser(u.Name); ok { // a record is stored under this name, but is invalid
		return r.refuse(conflict, "the record of the user %q is quarantined; \"user show\" says why", u.Name)
	}
	if other, ok := r.Index.Lookalike(u.Name); ok {
		return r.refuse(conflict, "the name %q looks like that of the user %q", u.Name, other)
	}
	return r.CheckChangeUser(access.User{}, u)
}

// CheckChangeUser checks an update to a user. It checks only the fields that change, so that a user whose record is
// already inconsistent can still be disabled.
func (r Rules) CheckChangeUser(old, next access.User) error {
	if next.Key != old.Key {
		if holder, ok := r.Index.Holder(next.Key); ok {
			return r.refuse(conflict, "the key belongs to the user %q", holder)
		}
		if r.IsReservedKey(next.Key) {
			return r.refuse(conflict, "the key belongs to a node or is a static key")
		}
	}
	if _, ok := r.Index.Role(next.Role); !ok && next.Role != old.Role {
		return r.refuse(notFound, "there is no role %q", next.Role)
	}
	return r.checkAdminRemains(old, next)
}

// CheckDeleteUser refuses to delete a user who owns a room or is the last administrator.
func (r Rules) CheckDeleteUser(name string) error {
	if rooms := r.Index.Owned(name); len(rooms) > 0 {
		return r.refuse(conflict, "%q owns rooms: give them to another user first: %s", name, strings.Join(rooms, ", "))
	}
	u, _ := r.Index.UserRecord(name)
	return r.checkAdminRemains(u.User, access.User{})
}

func (r Rules) checkAdminRemains(old, next access.User) error {
	if old.Administers() && !next.Administers() && r.Index.EnabledAdmins() <= 1 {
		return r.refuse(conflict, "%q is the last user who may administer the cluster", old.Name)
	}
	return nil
}

// CheckPutRole refuses to redefine a built-in role that is in use. The role's users would get the new permissions, and
// their leaf nodes would be refused.
func (r Rules) CheckPutRole(name string) error {
	if old, _ := r.Index.Role(name); old.Builtin && old.Users > 0 {
		return r.refuse(conflict, "%s the built-in role %q: choose another name",
			english.Plural(old.Users, "user has", "users have"), name)
	}
	return nil
}

// CheckDeleteRole refuses to delete a role that is built in or in use.
func (r Rules) CheckDeleteRole(name string) error {
	switch role, _ := r.Index.Role(name); {
	case role.Builtin:
		return r.refuse(invalid, "the role %q is built in", name)
	case role.Users > 0:
		return r.refuse(conflict, "%s the role %q", english.Plural(role.Users, "user has", "users have"), name)
	}
	return nil
}

// NewMember returns the membership record that sets a user's level in a room. The room and the user must exist, and the
// room's owner cannot be given another level.
func (r Rules) NewMember(room, user, level string) (access.Member, error) {
	stored, ok := r.Index.RoomRecord(room)
	if !ok {
		return access.Member{}, r.refuse(notFound, "there is no room %q", room)
	}
	u, err := r.User(user)
	if err == nil && stored.Owner == user && level != access.LevelOwner {
		err = r.refuse(conflict, "%q owns the room %q: give the room to another user first", user, room)
	}
	// The generations keep the membership from applying to a later user or room with the same name.
	return access.Member{Schema: access.Schema, Room: room, User: user, Level: level,
		RoomGeneration: stored.Generation, UserGeneration: u.Generation}, err
}
