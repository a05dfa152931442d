package access

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"slices"
	"time"
	"unicode/utf8"
)

// Schema is the version of the records that this build writes. It quarantines records of later
// versions, because it could misread them.
const Schema = 1

// Levels of a room's members.
const (
	LevelMember   = "member"   // may publish and subscribe
	LevelObserver = "observer" // may subscribe
	LevelOwner    = "owner"    // a member who may also grant and revoke
)

// A name can be used again after its user or room was deleted. The generation tells one from the
// next. What refers to a name also has its generation, and counts for that one only: nobody
// inherits a membership. A generation is the revision at which the former record was deleted, 0 for
// none.

// User is a record of the bucket of users, stored under the user's name.
type User struct {
	Schema   int       `json:"schema"`
	Name     string    `json:"name"`
	Key      string    `json:"nkey"` // public
	Role     string    `json:"role"`
	Created  time.Time `json:"created"`
	Disabled bool      `json:"disabled,omitempty"`
	Expires  time.Time `json:"expires,omitzero"` // when the user may not log in any more; zero for never

	Generation uint64 `json:"generation,omitempty"`
}

// Role is what all users with the role may do. Everything else is denied.
type Role struct {
	Schema      int    `json:"schema"`
	Name        string `json:"name"`
	Description string `json:"description,omitempty"`
	// Deny wins over Publish and Subscribe. The first token of each subject is literal. The last
	// token of a subscription is not '*' (see CheckSubscription).
	Publish   []string `json:"publish,omitempty"`
	Subscribe []string `json:"subscribe,omitempty"`
	Deny      []string `json:"deny,omitempty"`
	// Respond allows one reply to each received request, to whatever subject it asks for.
	Respond bool `json:"respond,omitempty"`
	// Streams and Buckets allow the part of JetStream's API that these names need.
	Streams []StreamGrant `json:"streams,omitempty"`
	Buckets []BucketGrant `json:"buckets,omitempty"`
	// ControlNone, ControlRead or ControlWrite.
	Control string `json:"control,omitempty"`
	Limits  Limits `json:"limits,omitzero"`

	// ObjectStores take BucketRead or BucketWrite.
	ObjectStores []BucketGrant `json:"object_stores,omitempty"`
	// Consumers may be paused, resumed, reset and unpinned: "STREAM/NAME" or "STREAM/*", of Streams. With StreamRead,
	// they may also be updated and deleted, whoever has created them.
	Consumers []string `json:"consumers,omitempty"`
	// Services are the names of the micro services that the role runs, or "*". They imply Respond.
	Services []string `json:"services,omitempty"`
	// Discover allows asking for all micro services, and for their endpoints and statistics.
	Discover bool `json:"discover,omitempty"`
	// ListStreams allows lists of the role's own streams, buckets and object stores.
	ListStreams bool `json:"list_streams,omitempty"`
}

// What a role may do with a stream.
const (
	StreamConsume = "consume" // look at it, fetch from consumers that exist, acknowledge
	StreamRead    = "read"    // and read messages directly, create consumers, update and delete the role's consumers
	StreamManage  = "manage"  // and purge it, delete messages, and have all its consumers in Role.Consumers
)

// StreamGrant gives access to one stream. To publish to it, a role needs the stream's subjects.
type StreamGrant struct {
	Name   string `json:"name"`
	Access string `json:"access"`
}

// What a role may do with a key-value bucket.
const (
	BucketRead = "read" // get, list, watch
	// and put, delete, purge. A user who may write one key can erase the bucket, so there is no finer
	// grant
	BucketWrite  = "write"
	BucketManage = "manage" // and compact: remove the markers of deleted keys
)

// BucketGrant gives access to one key-value bucket or object store of the users' account.
type BucketGrant struct {
	Name   string `json:"name"`
	Access string `json:"access"`
}

// Access of a role to the control API.
const (
	ControlNone  = ""      // cluster status and the user's own record
	ControlRead  = "read"  // all read requests
	ControlWrite = "write" // all requests; only the built-in role admin has it
)

// Room is a record of the bucket of rooms: subjects that its members share.
type Room struct {
	Schema      int       `json:"schema"`
	Name        string    `json:"name"`
	Owner       string    `json:"owner"`
	Subjects    []string  `json:"subjects"`
	Description string    `json:"description,omitempty"`
	Created     time.Time `json:"created"`

	Generation      uint64 `json:"generation,omitempty"`
	OwnerGeneration uint64 `json:"owner_generation,omitempty"`
}

// Member is a record of the bucket of members, stored under "room.user". After a revocation the
// record stays, without a level.
type Member struct {
	Schema int    `json:"schema"`
	Room   string `json:"room"`
	User   string `json:"user"`
	Level  string `json:"level"` // "" for a former member

	RoomGeneration uint64 `json:"room_generation,omitempty"`
	UserGeneration uint64 `json:"user_generation,omitempty"`
}

// ParseUser parses and checks the record under a key.
func ParseUser(key string, value []byte) (User, error) {
	var u User
	if err := parse(value, &u); err != nil {
		return User{}, err
	}
	if u.Name != key {
		return User{}, invalid("the record under %q names the user %q", key, u.Name)
	}
	return u, u.Check()
}

// MayLogIn reports whether the user is enabled and has not expired.
func (u User) MayLogIn() bool { return !u.Disabled && !u.Expired(time.Now()) }

// Expired reports whether the user may not log in any more at that time.
func (u User) Expired(at time.Time) bool { return !u.Expires.IsZero() && !at.Before(u.Expires) }

// Administers reports whether the user may change users, also later on.
func (u User) Administers() bool { return u.Role == RoleAdmin && !u.Disabled && u.Expires.IsZero() }

// Check validates the record.
func (u User) Check() error {
	return firstError(checkSchema(u.Schema), CheckName("user", u.Name), CheckKey(u.Key), CheckName("role", u.Role))
}

// ParseRole parses and checks the record under a key.
func ParseRole(key string, value []byte) (Role, error) {
	var r Role
	if err := parse(value, &r); err != nil {
		return Role{}, err
	}
	return r, r.checkUnder(key)
}

func (r Role) checkUnder(key string) error {
	if r.Name != key {
		return invalid("the record under %q names the role %q", key, r.Name)
	}
	return r.Check()
}

// Check validates the record.
func (r Role) Check() error {
	if err := firstError(checkSchema(r.Schema), CheckName("role", r.Name), checkText(r.Description)); err != nil {
		return err
	}
	if reservedRole(r.Name) {
		return invalid("the role %q is built in", r.Name)
	}
	if r.Control != ControlNone && r.Control != ControlRead {
		return invalid("control is %q: want %q or %q; only the built-in role %q may write", r.Control, ControlNone,
			ControlRead, RoleAdmin)
	}
	if err := firstError(checkSubjects(r.Publish), checkSubscriptions(r.Subscribe), checkSubjects(r.Deny)); err != nil {
		return err
	}
	return firstError(r.checkGrants(), r.Limits.check())
}

// Narrows reports whether every user who gets r instead of old keeps or loses rights, and gains
// none.
func (r Role) Narrows(old Role) bool {
	return subset(r.Publish, old.Publish) && subset(r.Subscribe, old.Subscribe) && subset(old.Deny, r.Deny) &&
		r.Limits == old.Limits && (old.Respond || !r.Respond) &&
		(r.Control == old.Control || r.Control == ControlNone) && r.narrowsGrants(old)
}

func (r Role) narrowsGrants(old Role) bool {
	return subset(r.Streams, old.Streams) && subset(r.Buckets, old.Buckets) && subset(r.ObjectStores, old.ObjectStores) &&
		subset(r.Consumers, old.Consumers) && subset(r.Services, old.Services) && (old.Discover || !r.Discover) &&
		(old.ListStreams || !r.ListStreams)
}

func subset[T comparable](a, b []T) bool {
	return !slices.ContainsFunc(a, func(s T) bool { return !slices.Contains(b, s) })
}

// ParseRoom parses and checks the record under a key.
func ParseRoom(key string, value []byte) (Room, error) {
	var r Room
	if err := parse(value, &r); err != nil {
		return Room{}, err
	}
	if r.Name != key {
		return Room{}, invalid("the record under %q names the room %q", key, r.Name)
	}
	return r, r.Check()
}

// Check validates the record.
func (r Room) Check() error {
	if err := firstError(checkSchema(r.Schema), CheckName("room", r.Name), CheckName("user", r.Owner),
		checkText(r.Description)); err != nil {
		return err
	}
	if len(r.Subjects) == 0 {
		return invalid("the room %q has no subjects", r.Name)
	}
	return checkSubscriptions(r.Subjects)
}

// MemberKey returns the key of a member's record.
func MemberKey(room, user string) string { return room + "." + user }

// ParseMember parses and checks the record under a key.
func ParseMember(key string, value []byte) (Member, error) {
	var m Member
	if err := parse(value, &m); err != nil {
		return Member{}, err
	}
	if MemberKey(m.Room, m.User) != key {
		return Member{}, invalid("the record under %q names the member %q of %q", key, m.User, m.Room)
	}
	return m, m.Check()
}

// Check validates the record.
func (m Member) Check() error {
	if err := firstError(checkSchema(m.Schema), CheckName("room", m.Room), CheckName("user", m.User)); err != nil {
		return err
	}
	if m.Level != "" {
		return CheckLevel(m.Level)
	}
	return nil
}

// CheckLevel accepts the levels of a member.
func CheckLevel(level string) error {
	if level != LevelMember && level != LevelObserver && level != LevelOwner {
		return invalid("the level is %q: want %q, %q or %q", level, LevelMember, LevelObserver, LevelOwner)
	}
	return nil
}

// parse is strict, because an unknown field may be one that takes rights away.
func parse(value []byte, into any) error {
	if len(value) > MaxRecord {
		return invalid("the record has %d bytes, and %d is the limit", len(value), MaxRecord)
	}
	err := Decode(value, into)
	if errors.Is(err, ErrBehind) {
		return invalid("more data follows the record")
	}
	if err != nil {
		return invalid("the record is not valid JSON of its type: %v", err)
	}
	return nil
}

// ErrBehind means that more data follows the JSON.
var ErrBehind = errors.New("more data follows the JSON")

// Decode parses the JSON of a record or a request. It returns an error for a field that into does
// not have, and ErrBehind if value continues after the JSON.
func Decode(value []byte, into any) error {
	d := json.NewDecoder(bytes.NewReader(value))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return err
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return ErrBehind
	}
	return nil
}

func checkSchema(schema int) error {
	if schema != Schema {
		return invalid("the record has schema %d, but this build knows %d", schema, Schema)
	}
	return nil
}

func checkText(s string) error {
	if len(s) > MaxDescription || !utf8.ValidString(s) {
		return invalid("the description is longer than %d bytes, or not UTF-8", MaxDescription)
	}
	for _, c := range s {
		if c < ' ' || c == 0x7f {
			return invalid("the description contains a control character")
		}
	}
	return nil
}

func checkSubjects(list []string) error { return checkEach("subjects", list, CheckSubject) }

func checkSubscriptions(list []string) error {
	if err := checkSubjects(list); err != nil {
		return err
	}
	for _, s := range list {
		if err := CheckSubscription(s); err != nil {
			return err
		}
	}
	return nil
}

func firstError(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}
