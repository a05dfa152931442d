package history

import "strings"

// This file defines how a history records a call to membershipd's control API for users, roles and rooms.

// Kinds of records in the control API.
const (
	ControlUsers   = "users"
	ControlRoles   = "roles"
	ControlRooms   = "rooms"
	ControlMembers = "members"
)

// ControlRoles that exist without a record. If a call uses RoleAdmin, the cluster must have no administrators
// but those that the calls make.
const (
	RoleMember = "member"
	RoleAdmin  = "admin"
)

// A ControlRequest has the fields of all requests, under the API's names.
type ControlRequest struct {
	Name          string          `json:"name,omitempty"`
	Expect        *uint64         `json:"expect,omitempty"`
	Key           string          `json:"nkey,omitempty"`
	Role          string          `json:"role,omitempty"`
	Expires       string          `json:"expires,omitempty"`
	UnlessDeleted bool            `json:"unless_deleted,omitempty"`
	Publish       []string        `json:"publish,omitempty"`
	Owner         string          `json:"owner,omitempty"`
	Subjects      []string        `json:"subjects,omitempty"`
	Room          string          `json:"room,omitempty"`
	User          string          `json:"user,omitempty"`
	Level         string          `json:"level,omitempty"`
	Prefix        string          `json:"prefix,omitempty"`
	After         string          `json:"after,omitempty"`
	Limit         int             `json:"limit,omitempty"`
	Second        *ControlRequest `json:"second,omitempty"` // user of an import, with the role [RoleMember]
}

// A ControlRecord is a user, a role or a room, as the API shows it.
type ControlRecord struct {
	Name     string            `json:"name"`
	Revision uint64            `json:"revision,omitempty"` // 0 where the model cannot know it
	Key      string            `json:"nkey,omitempty"`
	Role     string            `json:"role,omitempty"`
	Disabled bool              `json:"disabled,omitempty"`
	Expires  string            `json:"expires,omitempty"`
	Rooms    map[string]string `json:"rooms,omitempty"`
	Publish  []string          `json:"publish,omitempty"`
	Users    int               `json:"users,omitempty"`
	Owner    string            `json:"owner,omitempty"`
	Subjects []string          `json:"subjects,omitempty"`
	Members  map[string]string `json:"members,omitempty"`
}

// A ControlAnswer is that to a change or to a read. A read of one record is a list of one.
type ControlAnswer struct {
	Changed  bool            `json:"changed,omitempty"`
	Revision uint64          `json:"revision,omitempty"`
	Records  []ControlRecord `json:"records,omitempty"`
	Next     string          `json:"next,omitempty"`
	Done     int             `json:"done,omitempty"` // users of an import, if it has a second one
}

// A ControlCall is a request with its answer. An import of two users has no revision.
type ControlCall struct {
	Method  string         `json:"method"` // such as "users.add"
	Request ControlRequest `json:"request"`
	Answer  ControlAnswer  `json:"answer,omitzero"`
}

// Kind is the kind of record that the call is about.
func (c ControlCall) Kind() string {
	kind, verb, _ := strings.Cut(c.Method, ".")
	if verb == "grant" || verb == "revoke" {
		return ControlMembers
	}
	return kind
}

// Reads reports whether the call never changes anything.
func (c ControlCall) Reads() bool {
	return strings.HasSuffix(c.Method, ".show") || strings.HasSuffix(c.Method, ".list")
}
