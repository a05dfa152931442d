package backup

import (
	"fmt"
	"maps"
	"slices"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
)

// This file decides which access data of a backup may be added to a cluster without undoing a revocation:
//
//   - A role, user, room or setting that exists stays as it is.
//   - A role, user or room that was deleted stays deleted. The cluster remembers the names of deleted records for ever,
//     so any other missing record is one that the cluster never had, and is added.
//   - A membership is added only together with its user or its room. If both exist and the user is no member, the
//     membership may have been revoked.
//
// On request, deleted users come back. They get the record and the memberships that they had when they were deleted,
// and not those in the backup. For example, if bob was removed from a room on Tuesday and deleted on Wednesday,
// Monday's backup brings him back without that room.

// deletions holds the names of a cluster's deleted records.
type deletions struct{ roles, users, rooms map[string]bool }

// A grant is a user's level in a room.
type grant struct {
	Room  string `json:"room"`
	User  string `json:"user"`
	Level string `json:"level"`
}

// An accessMerge computes what a restore adds to a cluster's access data.
type accessMerge struct {
	saved, have control.File // in the backup, and in the cluster
	deleted     deletions
	// formerUsers holds the deleted users to bring back, as they were just before their deletion. The value is zero if
	// the cluster does not know that.
	formerUsers map[string]control.User

	records     control.File // the roles, users and rooms to add; the rooms' members are in grants
	grants      []grant
	settings    []control.Setting
	stayDeleted []string // deleted users who were not asked for
	notes       []string
}

// addRecords fills in records and grants. pending lists the grants of an interrupted restore.
func (m *accessMerge) addRecords(pending []grant) {
	m.records = control.File{Roles: map[string]control.FileRole{}, Users: map[string]control.FileUser{},
		Rooms: map[string]control.FileRoom{}}
	for name, role := range m.saved.Roles {
		if _, exists := m.have.Roles[name]; !exists && !m.deleted.roles[name] {
			m.records.Roles[name] = role
		}
	}
	for _, name := range slices.Sorted(maps.Keys(m.saved.Users)) {
		m.addUser(name)
	}
	for name, room := range m.saved.Rooms {
		if _, exists := m.have.Rooms[name]; !exists && !m.deleted.rooms[name] && m.hasUser(room.Owner) {
			room.Members = nil
			m.records.Rooms[name] = room
		}
	}
	m.addGrants(pending)
}

func (m *accessMerge) addUser(name string) {
	if _, exists := m.have.Users[name]; exists {
		return
	}
	user, changed := m.saved.Users[name], false
	if m.deleted.users[name] {
		former, wanted := m.formerUsers[name]
		if !wanted {
			m.stayDeleted = append(m.stayDeleted, name)
			return
		}
		user, changed = undelete(user, former)
	}
	if m.deleted.roles[user.Role] {
		m.notes = append(m.notes, fmt.Sprintf("user %s is not restored, because its role %s was deleted", name, user.Role))
		return
	}
	if changed {
		m.notes = append(m.notes, fmt.Sprintf("user %s is restored as disabled, because it may have changed between "+
			"the backup and its deletion; check \"membershipd user show %[1]s\", and run "+
			"\"membershipd user enable %[1]s\"", name))
	}
	m.records.Users[name] = user
}

// undelete returns the record with which a deleted user comes back, and whether the user changed after the backup.
//
// A changed user comes back disabled, because neither version is known to be safe. The backup may have a key that was
// replaced because it leaked. The last record may have a key or role that an intruder set, or may belong to another
// person who got the same name.
func undelete(saved control.FileUser, former control.User) (user control.FileUser, changed bool) {
	if former.Key == "" {
		saved.Disabled = true
		return saved, true
	}
	rebound := !saved.SSO.IsZero() && former.SSO != saved.SSO // a first binding only restricts who can log in
	changed = former.Key != saved.Key || former.Role != saved.Role || former.Disabled != saved.Disabled ||
		!former.Expires.Equal(saved.Expires) || rebound
	return control.FileUser{Key: former.Key, Role: former.Role, Disabled: former.Disabled || changed,
		Expires: former.Expires, SSO: former.SSO}, changed
}

func (m *accessMerge) addGrants(pending []grant) {
	candidates := slices.Clone(pending)
	for user, former := range m.formerUsers {
		for room, level := range former.Rooms {
			candidates = append(candidates, grant{room, user, level})
		}
	}
	for name, room := range m.saved.Rooms {
		_, newRoom := m.records.Rooms[name]
		// An existing room with other subjects would give a new user permissions that the backup does not have.
		sameSubjects := slices.Equal(m.have.Rooms[name].Subjects, room.Subjects)
		for user, level := range room.Members {
			_, newUser := m.records.Users[user]
			if newRoom || newUser && !m.deleted.users[user] && sameSubjects {
				candidates = append(candidates, grant{name, user, level})
			}
		}
	}
	byKey := map[string]grant{}
	for _, g := range candidates {
		room, exists := m.have.Rooms[g.Room]
		if !exists {
			room, exists = m.records.Rooms[g.Room]
		}
		if exists && m.hasUser(g.User) && g.Level != "" && room.Owner != g.User && room.Members[g.User] == "" {
			byKey[access.MemberKey(g.Room, g.User)] = g
		}
	}
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		m.grants = append(m.grants, byKey[key])
	}
}

// hasUser reports whether the user exists or is added.
func (m *accessMerge) hasUser(name string) bool {
	_, exists := m.have.Users[name]
	_, added := m.records.Users[name]
	return exists || added
}

func (m *accessMerge) addSettings(saved, have []control.Setting) {
	values := map[string]string{}
	for _, s := range have {
		values[s.Name] = s.Value
	}
	for _, s := range saved {
		switch value, exists := values[s.Name]; {
		case !exists:
			m.settings = append(m.settings, s)
		case value != s.Value:
			m.notes = append(m.notes, fmt.Sprintf("setting %s keeps the value %q; the backup has %q", s.Name, value,
				s.Value))
		}
	}
}

// result returns the cluster's roles, users and rooms as they will be after the additions.
func (m *accessMerge) result() control.File {
	out := control.File{Roles: maps.Clone(m.records.Roles), Users: maps.Clone(m.records.Users),
		Rooms: maps.Clone(m.records.Rooms)}
	maps.Copy(out.Roles, m.have.Roles)
	maps.Copy(out.Users, m.have.Users)
	maps.Copy(out.Rooms, m.have.Rooms)
	for name, room := range out.Rooms {
		members := map[string]string{}
		maps.Copy(members, room.Members)
		room.Members = members
		out.Rooms[name] = room
	}
	for _, g := range m.grants {
		out.Rooms[g.Room].Members[g.User] = g.Level
	}
	return out
}
