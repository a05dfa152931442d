// Package rules decides whether a change of users, roles, rooms or members fits the others. A node
// asks before it writes, and a client asks about all steps of an access file before the first.
package rules

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/unibus/unibus/sut/membershipd/access"
)

// FullAt is the percentage of its size from which on a bucket takes no new records.
const FullAt = 90

// Codes of the control API.
const (
	invalid  = "invalid"
	notFound = "not_found"
	conflict = "conflict"
)

// Rules judges changes to what an index has.
type Rules struct {
	Index *access.Index
	// Reserved reports whether a key logs in without a user's record.
	Reserved func(key string) bool
	// Refusal makes an error of the control API, whose package imports this one.
	Refusal func(code, message string) error
}

func (r Rules) refuse(code, format string, args ...any) error {
	return r.Refusal(code, fmt.Sprintf(format, args...))
}

// Encode returns a record as it is stored.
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

// User returns a user who must exist, without its rooms.
func (r Rules) User(name string) (access.StoredUser, error) {
	u, ok := r.Index.UserRecord(name)
	if !ok {
		return u, r.refuse(notFound, "there is no user %q", name)
	}
	return u, nil
}

// AddUser judges a user whose name nobody has.
func (r Rules) AddUser(u access.User) error {
	if _, ok := r.Index.QuarantinedUser(u.Name); ok {
		return r.refuse(conflict, "the record of the user %q is quarantined; \"user show\" says why", u.Name)
	}
	if other, ok := r.Index.Lookalike(u.Name); ok {
		return r.refuse(conflict, "the name %q looks like that of the user %q", u.Name, other)
	}
	return r.ChangeUser(access.User{}, u)
}

// ChangeUser judges only what changes, so that a user with a flaw can still be disabled.
func (r Rules) ChangeUser(old, next access.User) error {
	if next.Key != old.Key {
		if holder, ok := r.Index.Holder(next.Key); ok {
			return r.refuse(conflict, "the key belongs to the user %q", holder)
		}
		if r.Reserved(next.Key) {
			return r.refuse(conflict, "the key belongs to a node or is a static key")
		}
	}
	if _, ok := r.Index.Role(next.Role); !ok && next.Role != old.Role {
		return r.refuse(notFound, "there is no role %q", next.Role)
	}
	return r.keepsAdmin(old, next)
}

// DeleteUser refuses the owner of a room, and the last administrator.
func (r Rules) DeleteUser(name string) error {
	if rooms := r.Index.Owned(name); len(rooms) > 0 {
		return r.refuse(conflict, "%q owns rooms: give them to another user first: %s", name, strings.Join(rooms, ", "))
	}
	u, _ := r.Index.UserRecord(name)
	return r.keepsAdmin(u.User, access.User{})
}

func (r Rules) keepsAdmin(old, next access.User) error {
	if old.Administers() && !next.Administers() && r.Index.EnabledAdmins() <= 1 {
		return r.refuse(conflict, "%q is the last user who may administer the cluster", old.Name)
	}
	return nil
}

// PutRole refuses the name of a built-in role that is in use. Its users would get the new rights,
// and their leaf nodes would be refused.
func (r Rules) PutRole(name string) error {
	if old, _ := r.Index.Role(name); old.Builtin && old.Users > 0 {
		return r.refuse(conflict, "%d users have the built-in role %q: choose another name", old.Users, name)
	}
	return nil
}

// DeleteRole refuses a role that is built in or in use.
func (r Rules) DeleteRole(name string) error {
	switch role, _ := r.Index.Role(name); {
	case role.Builtin:
		return r.refuse(invalid, "the role %q is built in", name)
	case role.Users > 0:
		return r.refuse(conflict, "%d users have the role %q", role.Users, name)
	}
	return nil
}

// Member returns the record that gives a user a level in a room, or none.
func (r Rules) Member(room, user, level string) (access.Member, error) {
	stored, ok := r.Index.RoomRecord(room)
	if !ok {
		return access.Member{}, r.refuse(notFound, "there is no room %q", room)
	}
	u, err := r.User(user)
	if err == nil && stored.Owner == user && level != access.LevelOwner {
		err = r.refuse(conflict, "%q owns the room %q: give the room to another user first", user, room)
	}
	return access.Member{Schema: access.Schema, Room: room, User: user, Level: level,
		RoomGeneration: stored.Generation, UserGeneration: u.Generation}, err
}
