package control

import (
	"time"

	"github.com/unibus/unibus/sut/membershipd/access"
)

// Subjects for users, roles and rooms.
const (
	SubjectUsersAdd       = "unibus.v1.users.add"
	SubjectUsersImport    = "unibus.v1.users.import"
	SubjectUsersList      = "unibus.v1.users.list"
	SubjectUsersShow      = "unibus.v1.users.show"
	SubjectUsersDisable   = "unibus.v1.users.disable"
	SubjectUsersEnable    = "unibus.v1.users.enable"
	SubjectUsersDelete    = "unibus.v1.users.delete"
	SubjectUsersRotate    = "unibus.v1.users.rotate"
	SubjectUsersSetRole   = "unibus.v1.users.setrole"
	SubjectUsersSetExpiry = "unibus.v1.users.setexpiry"
	SubjectUsersBind      = "unibus.v1.users.bind"
	SubjectUsersUnbind    = "unibus.v1.users.unbind"
	SubjectRolesPut       = "unibus.v1.roles.put"
	SubjectRolesList      = "unibus.v1.roles.list"
	SubjectRolesShow      = "unibus.v1.roles.show"
	SubjectRolesDelete    = "unibus.v1.roles.delete"
	SubjectRoomsCreate    = "unibus.v1.rooms.create"
	SubjectRoomsUpdate    = "unibus.v1.rooms.update"
	SubjectRoomsDelete    = "unibus.v1.rooms.delete"
	SubjectRoomsList      = "unibus.v1.rooms.list"
	SubjectRoomsShow      = "unibus.v1.rooms.show"
	SubjectRoomsGrant     = "unibus.v1.rooms.grant"
	SubjectRoomsRevoke    = "unibus.v1.rooms.revoke"
)

// Limits of requests.
const (
	MaxListPage = 1000 // records in an answer
	MaxImport   = 1000 // users in a request
)

// Change is the answer to every write of users, roles and rooms. A majority has the change on disk.
// It is in force on the nodes in Applied. Those in Pending were unreachable or slow, and will
// follow.
type Change struct {
	Revision uint64 `json:"revision"` // present revision of the record
	Changed  bool   `json:"changed"`  // false if the record already was like that
	// Differs says how the existing record is not what the request wants: "disabled", "role trader".
	Differs string   `json:"differs,omitempty"`
	Applied []string `json:"applied"`
	Pending []string `json:"pending,omitempty"`
}

// User is a user with its present revision.
type User struct {
	access.User
	Revision uint64 `json:"revision"`
	// Quarantined is why the stored record grants nothing; "" if it does.
	Quarantined string `json:"quarantined,omitempty"`
	// Rooms maps rooms to the user's level. Only SubjectUsersShow fills it in.
	Rooms map[string]string `json:"rooms,omitempty"`
	// SSO is the account of single sign-on that the user is bound to.
	SSO access.Binding `json:"sso,omitzero"`
}

// UserAddRequest adds a user. The same name and key again succeed and change nothing, even with
// another role.
type UserAddRequest struct {
	Name string `json:"name"`
	Key  string `json:"nkey"` // public
	Role string `json:"role"`
	// Disabled adds a user who may not log in yet.
	Disabled bool `json:"disabled,omitempty"`
	// Expires is when the user may not log in any more; zero for never.
	Expires time.Time `json:"expires,omitzero"`
	// UnlessDeleted makes it a conflict if a user of this name was deleted.
	UnlessDeleted bool `json:"unless_deleted,omitempty"`
	// SSO binds the new user to an account of single sign-on. Without it the first login does.
	SSO access.Binding `json:"sso,omitzero"`
}

// UserImportRequest adds many users in order, like as many requests for one. It stops at the first
// refusal.
type UserImportRequest struct {
	Users []UserAddRequest `json:"users"`
}

// UserImportResponse reports how many users, from the first on, now exist, and how many of them are
// new. Error is why the next one was refused.
type UserImportResponse struct {
	Change
	Done  int    `json:"done"`
	Added int    `json:"added"`
	Error *Error `json:"error,omitempty"`
}

// UserRequest names a user.
type UserRequest struct {
	Name string `json:"name"`
	// Expect is the present revision of the record. nil accepts any.
	Expect *uint64 `json:"expect,omitempty"`
}

// UserShowRequest asks for a user. Without a name it asks for the caller.
type UserShowRequest struct {
	Name   string  `json:"name"`
	Expect *uint64 `json:"expect,omitempty"` // ignored
	// Deleted asks for a deleted user, as it was just before the deletion.
	Deleted bool `json:"deleted,omitempty"`
}

// UserRotateRequest gives a user another key. The old key stops working.
type UserRotateRequest struct {
	Name   string  `json:"name"`
	Key    string  `json:"nkey"`
	Expect *uint64 `json:"expect,omitempty"`
}

// UserSetRoleRequest gives a user another role.
type UserSetRoleRequest struct {
	Name   string  `json:"name"`
	Role   string  `json:"role"`
	Expect *uint64 `json:"expect,omitempty"`
}

// UserSetExpiryRequest sets when a user may not log in any more; the zero time is never.
type UserSetExpiryRequest struct {
	Name    string    `json:"name"`
	Expires time.Time `json:"expires,omitzero"`
	Expect  *uint64   `json:"expect,omitempty"`
}

// UserBindRequest binds a user to an account of single sign-on.
type UserBindRequest struct {
	Name string         `json:"name"`
	SSO  access.Binding `json:"sso"`
	// Key is the user's present key. "" accepts any.
	Key string `json:"nkey,omitempty"`
	// Replace accepts a user who is bound to another account. Without it that is a conflict.
	Replace bool `json:"replace,omitempty"`
}

// UserUnbindRequest removes a user's binding. The next login with a token binds the user again.
type UserUnbindRequest struct {
	Name string `json:"name"`
}

// PageRequest asks for a page of a list that is sorted by name.
type PageRequest struct {
	After  string `json:"after,omitempty"`  // only names after this one
	Prefix string `json:"prefix,omitempty"` // only names with this prefix
	Limit  int    `json:"limit,omitempty"`  // 0 means MaxListPage
	// Deleted lists the names of deleted users, roles or rooms instead.
	Deleted bool `json:"deleted,omitempty"`
}

// UserListResponse is a page of users. Next is the After of the next page, "" at the end.
type UserListResponse struct {
	Users []User `json:"users"`
	Next  string `json:"next,omitempty"`
	Total int    `json:"total"` // number of all users
	// Deleted has names, if the request asks for them.
	Deleted []string `json:"deleted,omitempty"`
	// The first page also has the keys and names that no new user can get, although none in the list
	// has them: the node's own and static keys, and the names of quarantined records.
	ReservedKeys []string `json:"reserved_keys,omitempty"`
	Quarantined  []string `json:"quarantined,omitempty"`
}

// Role is a role with its present revision.
type Role struct {
	access.Role
	Revision uint64 `json:"revision"`
	Builtin  bool   `json:"builtin,omitempty"`
	Users    int    `json:"users"` // number of users with the role
}

// RolePutRequest creates or replaces a role. The schema may be omitted.
type RolePutRequest struct {
	access.Role
	// Expect is the present revision of the record, 0 if it must not exist. nil accepts any.
	Expect *uint64 `json:"expect,omitempty"`
}

// RoleRequest names a role.
type RoleRequest struct {
	Name string `json:"name"`
}

// RoleListResponse is a page of roles. The first page begins with the built-in ones.
type RoleListResponse struct {
	Roles []Role `json:"roles"`
	Next  string `json:"next,omitempty"`
	// Deleted has names, if the request asks for them.
	Deleted []string `json:"deleted,omitempty"`
}

// Room is a room with its present revision. Members maps users to levels. Only SubjectRoomsShow
// fills it in.
type Room struct {
	access.Room
	Revision uint64            `json:"revision"`
	Members  map[string]string `json:"members,omitempty"`
	Next     string            `json:"next,omitempty"` // the After of the next page of members
}

// RoomCreateRequest creates a room. The same request again succeeds and changes nothing. The same
// name with other subjects or another owner is a conflict.
type RoomCreateRequest struct {
	Name        string   `json:"name"`
	Owner       string   `json:"owner"`
	Subjects    []string `json:"subjects"`
	Description string   `json:"description,omitempty"`
}

// RoomUpdateRequest changes a room. What is empty stays as it is. The former owner leaves the room,
// unless it was granted a level, too.
type RoomUpdateRequest struct {
	Name        string   `json:"name"`
	Owner       string   `json:"owner,omitempty"`
	Subjects    []string `json:"subjects,omitempty"`
	Description *string  `json:"description,omitempty"`
	// Expect is the present revision of the record. nil accepts any.
	Expect *uint64 `json:"expect,omitempty"`
}

// RoomRequest names a room.
type RoomRequest struct {
	Name string `json:"name"`
}

// RoomShowRequest asks for a room. With After, which is "" at first, it asks for a page of the
// members: those of a very large room do not fit into one answer.
type RoomShowRequest struct {
	Name  string  `json:"name"`
	After *string `json:"after,omitempty"`
}

// RoomGrantRequest gives a user a level in a room: access.LevelMember, LevelObserver or LevelOwner.
type RoomGrantRequest struct {
	Room  string `json:"room"`
	User  string `json:"user"`
	Level string `json:"level"`
	// OnlyFirst changes nothing if the user has or ever had a level in the room, so it cannot undo a revocation.
	OnlyFirst bool `json:"only_first,omitempty"`
}

// RoomRevokeRequest removes a user from a room.
type RoomRevokeRequest struct {
	Room string `json:"room"`
	User string `json:"user"`
}

// RoomListResponse is a page of rooms.
type RoomListResponse struct {
	Rooms []Room `json:"rooms"`
	Next  string `json:"next,omitempty"`
	// Deleted has names, if the request asks for them.
	Deleted []string `json:"deleted,omitempty"`
}
