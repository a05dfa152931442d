package check

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// This file is the test oracle for access rules. It implements the documented rules a second time
// and shares no code with the daemon, because it would share the daemon's mistakes.

// Targets of changes to the control plane in histories. Op.Value is the whole record after the
// change.
const (
	TargetUsers   = "control/users"
	TargetRoles   = "control/roles"
	TargetRooms   = "control/rooms"
	TargetMembers = "control/members" // Key is "room.user"
)

// Actions that an access operation's Key begins with.
const (
	ActLogin     = "login"     // connect with the user's key
	ActPublish   = "publish"   // and a witness saw it
	ActSubscribe = "subscribe" // and what a witness sent arrived
	ActRequest   = "request"   // core request, answered into the user's own inbox
	ActStore     = "store"     // publish to a stream's subject, acked
	ActKVGet     = "kv-get"    // BUCKET.KEY
	ActKVPut     = "kv-put"    // BUCKET.KEY
	ActRollup    = "rollup"    // put with Nats-Rollup: all, which would erase the rest of BUCKET
	ActInfo      = "info"      // read the state of STREAM; "STREAM listed" finds it in a list
	ActConsume   = "consume"   // "STREAM SUBJECT": create a consumer of STREAM, which holds SUBJECT
	ActGet       = "get"       // "STREAM SUBJECT": get a message of that stream by its sequence
	ActDirect    = "direct"    // the same by a direct get
	ActDivert    = "divert"    // create a consumer that pushes STREAM into another user's inbox
	ActManage    = "manage"    // create, delete or purge a stream; pause a consumer
	ActInbox     = "inbox"     // subscribe to the inbox of USER
	ActRead      = "read"      // control API, a call that reads about others
	ActStatus    = "status"    // control API, the cluster's state
	ActWrite     = "write"     // control API, a call that changes something
	ActShowRoom  = "show-room" // control API, read ROOM
	ActGrant     = "grant"     // control API, let a user into ROOM
	ActReply     = "reply"     // "SERVICE SUBJECT": ask SERVICE to answer on SUBJECT
	ActBounce    = "bounce"    // SUBJECT: ask the control API to answer on SUBJECT
)

// UserRecord is a user, in a change's Value.
type UserRecord struct {
	Key      string `json:"nkey"`
	Role     string `json:"role"`
	Disabled bool   `json:"disabled,omitempty"`
	Expired  bool   `json:"expired,omitempty"`
}

// MayLogIn reports whether the user exists, and is neither disabled nor expired.
func (u UserRecord) MayLogIn() bool { return u.Key != "" && !u.Disabled && !u.Expired }

// RoleRecord is a role, in a change's Value.
type RoleRecord struct {
	Publish   []string          `json:"publish,omitempty"`
	Subscribe []string          `json:"subscribe,omitempty"`
	Deny      []string          `json:"deny,omitempty"`
	Streams   map[string]string `json:"streams,omitempty"` // name: "consume", "read" or "manage"
	Buckets   map[string]string `json:"buckets,omitempty"` // name: "read", "write" or "manage"
	Control   string            `json:"control,omitempty"` // "" or "read"

	ObjectStores map[string]string `json:"object_stores,omitempty"` // name: "read" or "write"
	Consumers    []string          `json:"consumers,omitempty"`     // STREAM/NAME
	Services     []string          `json:"services,omitempty"`
	Discover     bool              `json:"discover,omitempty"`
	ListStreams  bool              `json:"list_streams,omitempty"`

	// NoErase means that write access does not allow erasing a whole bucket or object store. Only the histories of 0.8.0
	// and earlier lack it, and their verdicts must still follow from the rules of their time.
	NoErase bool `json:"no_erase,omitempty"`
}

// RoomRecord is a room, in a change's Value. A deleted one has no subjects.
type RoomRecord struct {
	Subjects []string `json:"subjects"`
}

// MemberRecord is a membership, in a change's Value: "member", "observer", "owner", or "" for one
// that left.
type MemberRecord struct {
	Level string `json:"level"`
}

// controlAPI is where only the daemon answers.
const controlAPI = "unibus.v1.>"

// AdminRole is the built-in role that may do everything.
const AdminRole = "admin"

// Wrong rules, for negative controls: with one of them the oracle must find violations.
const (
	WrongNoDeny    = "no-deny"       // a role's Deny has no effect
	WrongNoRooms   = "no-rooms"      // rooms give nothing
	WrongNoDisable = "no-disable"    // a disabled user keeps access
	WrongNoPublish = "no-publishing" // roles give no publishing
	WrongNoLogins  = "no-logins"     // no user may log in
	WrongAnyReply  = "any-reply"     // a client may have answers sent anywhere
)

var wrongRules = []string{"", WrongNoDeny, WrongNoRooms, WrongNoDisable, WrongNoPublish, WrongNoLogins, WrongAnyReply}

// Encode returns a record as a change's Value.
func Encode(record any) string {
	b, err := json.Marshal(record)
	if err != nil {
		panic("check: a record of plain fields does not encode: " + err.Error())
	}
	return string(b)
}

// attempt is what an access operation tried.
type attempt struct {
	user, key      string
	action, object string
}

func attemptOf(op *history.Op) (attempt, error) {
	action, object, _ := strings.Cut(op.Key, " ")
	if !slices.Contains(actions, action) {
		return attempt{}, inconclusive(CodeBadRecord, "Operation %d: there is no action %q.", op.ID, op.Key)
	}
	return attempt{user: op.Target, key: op.Value, action: action, object: object}, nil
}

var actions = []string{ActLogin, ActPublish, ActSubscribe, ActRequest, ActStore, ActKVGet, ActKVPut, ActRollup, ActInfo,
	ActConsume, ActGet, ActDirect, ActDivert, ActManage, ActInbox, ActRead, ActStatus, ActWrite, ActShowRoom, ActGrant,
	ActReply, ActBounce}

// Actions lists all that users can try.
func Actions() []string { return slices.Clone(actions) }

// mayUser reports whether the record lets the key log in.
func mayUser(u *UserRecord, key, wrong string) bool {
	return u != nil && u.Key == key && (u.MayLogIn() || wrong == WrongNoDisable) && wrong != WrongNoLogins
}

// mayRole returns what the role alone allows, and whether it denies the attempt whatever else
// allows it.
func mayRole(name string, role RoleRecord, a attempt, wrong string) (gives, denies bool) {
	admin := name == AdminRole
	switch a.action {
	case ActLogin, ActStatus:
		return true, false
	case ActInbox:
		return admin || a.object == a.user, false
	case ActManage:
		return admin || role.mayManage(a.object), false
	case ActDivert, ActWrite, ActGrant:
		return admin, false
	case ActBounce:
		return admin || wrong == WrongAnyReply, false
	case ActRead, ActShowRoom:
		return admin || role.Control == "read", false
	case ActInfo:
		return admin || role.maySee(a.object), false
	case ActConsume, ActGet, ActDirect:
		stream, holds, _ := strings.Cut(a.object, " ")
		denied := slices.ContainsFunc(role.Deny, func(d string) bool { return Covers(holds, d) || Covers(d, holds) })
		return admin || grantsLevel(role.Streams[stream], "read"), denied && !admin && wrong != WrongNoDeny
	case ActKVGet:
		return admin || role.Buckets[bucketOf(a.object)] != "", false
	case ActKVPut:
		return admin || grantsLevel(role.Buckets[bucketOf(a.object)], "write"), false
	case ActRollup:
		return admin || !role.NoErase && grantsLevel(role.Buckets[bucketOf(a.object)], "write"), false
	}
	allow, listens := role.publishFilters(), a.action == ActSubscribe
	if listens {
		allow = role.subscribeFilters()
	}
	if listens && Covers(controlAPI, a.object) {
		return false, true // a subscriber to the control API could answer its requests
	}
	gives = admin || anyCovers(allow, a.object) && (listens || wrong != WrongNoPublish)
	return gives, wrong != WrongNoDeny && !admin && anyCovers(role.Deny, a.object)
}

// mayRoom reports whether a member of a room with these subjects may do what it attempts.
func mayRoom(name string, subjects []string, level string, a attempt, wrong string) bool {
	if wrong == WrongNoRooms || level == "" || len(subjects) == 0 {
		return false
	}
	switch a.action {
	case ActPublish, ActRequest, ActStore:
		return level != "observer" && anyCovers(subjects, a.object)
	case ActSubscribe:
		return anyCovers(subjects, a.object)
	case ActShowRoom:
		return a.object == name
	case ActGrant:
		return a.object == name && level == "owner"
	}
	return false
}

func bucketOf(object string) string {
	b, _, _ := strings.Cut(object, ".")
	return b
}

func anyCovers(patterns []string, subject string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return Covers(p, subject) })
}

// Covers reports whether pattern matches every subject that subject matches. Both may have
// wildcards.
func Covers(pattern, subject string) bool {
	p, s := strings.Split(pattern, "."), strings.Split(subject, ".")
	for i, t := range p {
		switch {
		case t == ">":
			return i < len(s)
		case i >= len(s) || s[i] == ">":
			return false
		case t == "*":
		case t != s[i]:
			return false
		}
	}
	return len(p) == len(s)
}
