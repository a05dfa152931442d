package access

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"

	"github.com/antithesishq/antithesis-sdk-go/assert"

	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
)

// Bucket is one of the buckets that the index reads.
type Bucket int

// The buckets.
const (
	Users Bucket = iota
	Roles
	Rooms
	Members
	NumBuckets = 4
)

// String returns the word for messages.
func (b Bucket) String() string {
	return [...]string{"users", "roles", "rooms", "members"}[b]
}

// Record is the value of a key at a revision. An empty value means that the key is deleted.
type Record struct {
	Bucket   Bucket
	Key      string
	Revision uint64
	Value    []byte
}

// FenceKey is not a record. A write to it proves that the bucket has a quorum, and where it ends.
const FenceKey = "_fence"

// FormerKeyPrefix precedes an nkey in the name of a deletion marker in the users bucket. The marker says that a
// rotation has replaced that nkey. No user's name begins with an underscore.
const FormerKeyPrefix = "_former-key."

// Revisions holds the last applied revision of each bucket.
type Revisions [NumBuckets]uint64

// Reached reports whether no bucket is behind its revision in want.
func (r Revisions) Reached(want Revisions) bool {
	for b := range r {
		if r[b] < want[b] {
			return false
		}
	}
	return true
}

// Effect names users whose permissions may have changed: one user, all users with a role, or all
// members of a room.
type Effect struct {
	User, Role, Room string
	// Streams are those that these users may read less of than before.
	Streams []string
}

// Quarantine is a stored record that this build does not understand. It grants nothing.
type Quarantine struct {
	Bucket   Bucket
	Key      string
	Revision uint64
	Why      string
}

// Reasons against a login with a proven key.
var (
	ErrUnknown     = errors.New("no user has this key")
	ErrDisabled    = errors.New("the user is disabled")
	ErrExpired     = errors.New("the user has expired")
	ErrQuarantined = errors.New("the user's record is quarantined")
	ErrNoRole      = errors.New("the user's role does not exist")
)

// Login is what a user may do after proving its key.
type Login struct {
	Name        string
	Role        string
	Permissions Permissions
	Fingerprint string
	Admin       bool
	Site        bool   // has the built-in role for other sites, not a stored one of that name
	Control     string // access to the control API
	Limits      Limits
	RoleLimits  Limits // without the defaults, for Limits.Within
}

// Index answers who may do what. Apply feeds it records in the order of their revisions. It is safe
// for concurrent use.
//
// The API refuses two users with one key. Should they exist all the same, every node gives the key
// to the user that was created first.
type Index struct {
	mu         sync.RWMutex
	users      map[string]*user
	keys       map[string]*user   // user by key
	expiring   map[string]*user   // users whose end Expire has not returned yet
	skeletons  map[string]string  // name by skeleton
	bindings   map[string]binding // by key, also for unknown users
	unread     map[string]uint64  // by key: the revision of a binding without its value
	roles      map[string]*role
	rooms      map[string]*room
	rights     map[string]map[string]granted // user -> room, also for unknown users and rooms
	members    map[string]map[string]bool    // room -> user, the same
	owned      map[string]map[string]bool    // user -> room, from the rooms' records
	roleUsers  map[string]int                // number of users by role, also for unknown roles
	deleted    [NumBuckets]map[string]uint64 // by key: the revision of the deletion
	freed      map[string]bool               // keys that belonged to a user, and belong to none now
	quarantine map[Bucket]map[string]Quarantine
	revisions  Revisions
	names      []string // sorted user names; nil when outdated
	changed    chan struct{}

	roleNames, roomNames []string             // like names
	deletedKeys          [NumBuckets][]string // the same
	memberCount          int                  // of all entries in rights

	unreadRoles map[string]bool // quarantined in the snapshot, and not read since
}

// granted is a level with the generations that it was granted for.
type granted struct {
	level      string
	room, user uint64
}

type user struct {
	User
	revision uint64
}

type role struct {
	Role
	revision    uint64 // 0 for a built-in role
	permissions Permissions
	whole       *Role // the record, if Role lacks one of its grants
}

type room struct {
	Room
	revision uint64
}

// NewIndex returns an index with the built-in roles.
func NewIndex() *Index {
	x := &Index{changed: make(chan struct{}), roles: map[string]*role{}}
	for b := range Bucket(NumBuckets) {
		x.clear(b)
	}
	return x
}

// clear drops a bucket.
func (x *Index) clear(b Bucket) {
	if x.quarantine == nil {
		x.quarantine = map[Bucket]map[string]Quarantine{}
	}
	x.quarantine[b], x.deleted[b] = map[string]Quarantine{}, map[string]uint64{}
	x.revisions[b] = 0
	x.invalidateSortedKeys(b)
	switch b {
	case Users:
		x.users, x.keys, x.skeletons, x.names = map[string]*user{}, map[string]*user{}, map[string]string{}, nil
		x.expiring, x.bindings, x.unread = map[string]*user{}, map[string]binding{}, map[string]uint64{}
		x.roleUsers, x.freed = map[string]int{}, map[string]bool{}
	case Roles:
		x.roles, x.unreadRoles = map[string]*role{}, map[string]bool{}
		for _, r := range builtins {
			x.roles[r.Name] = &role{Role: r, permissions: rolePermissions(r)}
		}
	case Rooms:
		x.rooms, x.owned = map[string]*room{}, map[string]map[string]bool{}
	case Members:
		x.memberCount = 0
		x.rights, x.members = map[string]map[string]granted{}, map[string]map[string]bool{}
	}
}

// Apply applies records in the order of their revisions and returns whom they may concern. It skips
// records that are not newer than the index.
func (x *Index) Apply(records ...Record) []Effect {
	x.mu.Lock()
	defer x.mu.Unlock()
	var effects []Effect
	for _, r := range records {
		if r.Revision <= x.revisions[r.Bucket] {
			continue
		}
		if r.Key != FenceKey {
			effects = append(effects, x.apply(r)...)
		}
		x.revisions[r.Bucket] = r.Revision
	}
	x.wake()
	return effects
}

// Replace makes records the whole content of a bucket that ends at revision last.
func (x *Index) Replace(b Bucket, last uint64, records []Record) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.clear(b)
	for _, r := range records {
		if r.Key != FenceKey {
			x.apply(r)
		}
	}
	x.revisions[b] = last
	x.wake()
}

// wake signals the channel of Revisions.
func (x *Index) wake() {
	close(x.changed)
	x.changed = make(chan struct{})
}

func (x *Index) apply(r Record) []Effect {
	delete(x.quarantine[r.Bucket], r.Key)
	delete(x.deleted[r.Bucket], r.Key)
	x.invalidateSortedKeys(r.Bucket)
	if len(r.Value) == 0 {
		x.deleted[r.Bucket][r.Key] = r.Revision
	}
	var effects []Effect
	var err error
	before := x.readsOf(r.Bucket, r.Key)
	switch r.Bucket {
	case Users:
		if IsBinding(r.Bucket, r.Key) {
			effects, err = x.applyBinding(r)
			break
		}
		old := x.users[r.Key]
		effects, err = x.applyUser(r)
		if old != nil && old.Administers() && x.roleUsers[RoleAdmin] == 0 {
			assert.Unreachable("The last administrator is gone", map[string]any{"user": r.Key, "revision": r.Revision})
		}
	case Roles:
		effects, err = x.applyRole(r)
	case Rooms:
		effects, err = x.applyRoom(r)
	case Members:
		effects, err = x.applyMember(r)
	}
	if err != nil {
		x.quarantine[r.Bucket][r.Key] = Quarantine{Bucket: r.Bucket, Key: r.Key, Revision: r.Revision, Why: err.Error()}
	}
	if len(effects) > 0 {
		effects[0].Streams = before.without(x.readsOf(r.Bucket, r.Key))
	}
	return effects
}

// applyUser first drops what the index knows of the user. An old record must not stay in force
// because the new one is invalid.
func (x *Index) applyUser(r Record) ([]Effect, error) {
	effects := []Effect{{User: r.Key}}
	if old, ok := x.users[r.Key]; ok {
		x.dropUser(old)
		effects = append(effects, x.heir(old)...)
	}
	if len(r.Value) == 0 {
		return effects, nil
	}
	parsed, err := ParseUser(r.Key, r.Value)
	if err != nil {
		return effects, err
	}
	u := &user{User: parsed, revision: r.Revision}
	if known, ok := x.roles[u.Role]; ok {
		u.Role = known.Name // share the string
	}
	x.users[u.Name], x.skeletons[Skeleton(u.Name)], x.names = u, u.Name, nil
	x.roleUsers[u.Role]++
	if !u.Expires.IsZero() {
		x.expiring[u.Name] = u
	}
	delete(x.freed, u.Key)
	holder, taken := x.keys[u.Key]
	if !taken || first(u, holder) {
		x.keys[u.Key] = u
	}
	if taken {
		effects = append(effects, Effect{User: holder.Name})
	}
	return effects, nil
}

// first reports whether a gets the key that both users have.
func first(a, b *user) bool {
	if !a.Created.Equal(b.Created) {
		return a.Created.Before(b.Created)
	}
	return a.Name < b.Name
}

func (x *Index) dropUser(u *user) {
	delete(x.users, u.Name)
	delete(x.expiring, u.Name)
	delete(x.skeletons, Skeleton(u.Name))
	x.names = nil
	if x.roleUsers[u.Role]--; x.roleUsers[u.Role] <= 0 {
		delete(x.roleUsers, u.Role)
	}
	if x.keys[u.Key] == u {
		delete(x.keys, u.Key)
		x.freed[u.Key] = true
	}
}

// heir finds the next user with a key whose holder is gone.
func (x *Index) heir(gone *user) []Effect {
	if x.keys[gone.Key] != nil || len(x.users) == len(x.keys) {
		return nil
	}
	for _, u := range x.users {
		if u.Key == gone.Key && (x.keys[u.Key] == nil || first(u, x.keys[u.Key])) {
			x.keys[u.Key] = u
		}
	}
	if u := x.keys[gone.Key]; u != nil {
		return []Effect{{User: u.Name}}
	}
	return nil
}

func (x *Index) applyRole(r Record) ([]Effect, error) {
	effects := []Effect{{Role: r.Key}}
	if reservedRole(r.Key) {
		return nil, invalid("the role %q is built in", r.Key)
	}
	delete(x.roles, r.Key)
	if len(r.Value) == 0 {
		if b, ok := builtin(r.Key); ok {
			x.roles[b.Name] = &role{Role: b, permissions: rolePermissions(b)}
		}
		return effects, nil
	}
	loaded, err := loadRole(r)
	if err != nil {
		return effects, err
	}
	x.roles[loaded.Name] = loaded
	return effects, nil
}

func (x *Index) applyRoom(r Record) ([]Effect, error) {
	effects := []Effect{{Room: r.Key}}
	if old, ok := x.rooms[r.Key]; ok {
		effects = append(effects, Effect{User: old.Owner})
		setOrDelete(x.owned, old.Owner, old.Name, false)
		delete(x.rooms, r.Key)
	}
	if len(r.Value) == 0 {
		return effects, nil
	}
	parsed, err := ParseRoom(r.Key, r.Value)
	if err != nil {
		return effects, err
	}
	x.rooms[parsed.Name] = &room{Room: parsed, revision: r.Revision}
	setOrDelete(x.owned, parsed.Owner, parsed.Name, true)
	return append(effects, Effect{User: parsed.Owner}), nil
}

func (x *Index) applyMember(r Record) ([]Effect, error) {
	roomName, userName, _ := strings.Cut(r.Key, ".")
	effects := []Effect{{User: userName}}
	x.setLevel(Member{Room: roomName, User: userName})
	if len(r.Value) == 0 {
		return effects, nil
	}
	m, err := ParseMember(r.Key, r.Value)
	if err != nil {
		return effects, err
	}
	x.setLevel(m)
	if mutant.Planted == mutant.RoomRevokeOpen && m.Level == "" {
		return nil, nil
	}
	return effects, nil
}

func (x *Index) setLevel(m Member) {
	g := granted{m.Level, m.RoomGeneration, m.UserGeneration}
	if m.Level == "" {
		g = granted{}
	}
	x.memberCount -= len(x.rights[m.User])
	setOrDelete(x.rights, m.User, m.Room, g)
	x.memberCount += len(x.rights[m.User])
	setOrDelete(x.members, m.Room, m.User, m.Level != "")
}

// setOrDelete sets m[a][b]. For a zero value it deletes it, and the map that becomes empty.
func setOrDelete[V comparable](m map[string]map[string]V, a, b string, v V) {
	var zero V
	switch {
	case v == zero:
		delete(m[a], b)
		if len(m[a]) == 0 {
			delete(m, a)
		}
	case m[a] == nil:
		m[a] = map[string]V{b: v}
	default:
		m[a][b] = v
	}
}

// Expire returns the effects of the users who have expired since the last call.
func (x *Index) Expire(now time.Time) (effects []Effect) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for name, u := range x.expiring {
		if !u.Expired(now) {
			continue
		}
		delete(x.expiring, name)
		e := Effect{User: name}
		if r, ok := x.roles[u.Role]; ok && !u.Disabled {
			e.Streams = r.reads().without(reads{})
		}
		effects = append(effects, e)
	}
	return effects
}

// Login returns what the owner of a key may do. The caller has verified the ownership.
func (x *Index) Login(key string) (Login, error) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	u, r, err := x.enabled(key)
	if err != nil {
		return Login{}, err
	}
	p := userPermissions(u.User, r.permissions, x.memberships(u.Name))
	return Login{Name: u.Name, Role: u.Role, Permissions: p, Fingerprint: p.Fingerprint(), Admin: u.Role == RoleAdmin,
		Control: r.Control, Limits: r.Limits.OrDefaults(), RoleLimits: r.Limits,
		Site: u.Role == RoleSite && r.revision == 0}, nil
}

// Caller returns the name and the control level of a key's owner. It is cheaper than [Index.Login].
func (x *Index) Caller(key string) (name, control string, err error) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	u, r, err := x.enabled(key)
	if err != nil {
		return "", "", err
	}
	return u.Name, r.Control, nil
}

// enabled returns the user with that key and its role, if the user may log in.
func (x *Index) enabled(key string) (*user, *role, error) {
	u, ok := x.keys[key]
	if !ok {
		return nil, nil, ErrUnknown
	}
	if u.Disabled {
		return nil, nil, fmt.Errorf("%s: %w", u.Name, ErrDisabled)
	}
	if u.Expired(time.Now()) {
		return nil, nil, fmt.Errorf("%s: %w", u.Name, ErrExpired)
	}
	r, ok := x.roles[u.Role]
	if !ok {
		return nil, nil, fmt.Errorf("%s: %w: %q", u.Name, ErrNoRole, u.Role)
	}
	return u, r, nil
}

// memberships lists the user's rooms by name.
func (x *Index) memberships(name string) []membership {
	rights := x.levels(name)
	if len(rights) == 0 {
		return nil
	}
	var all []membership
	for _, n := range slices.Sorted(maps.Keys(rights)) {
		if r, ok := x.rooms[n]; ok {
			all = append(all, membership{room: r.Room, level: rights[n]})
		}
	}
	return all
}

// levels maps the user's rooms to its level.
func (x *Index) levels(name string) map[string]string {
	all := map[string]string{}
	for room := range x.owned[name] {
		all[room] = x.level(room, name)
	}
	for room := range x.rights[name] {
		all[room] = x.level(room, name)
	}
	maps.DeleteFunc(all, func(_, level string) bool { return level == "" })
	return all
}

// level returns the user's level in a room, as a granted member or as the owner, "" for none.
func (x *Index) level(roomName, userName string) string {
	r, u := x.rooms[roomName], x.users[userName]
	if r == nil || u == nil {
		return ""
	}
	if r.Owner == userName && r.OwnerGeneration == u.Generation {
		return LevelOwner
	}
	if g := x.rights[userName][roomName]; g.room == r.Generation && g.user == u.Generation {
		return g.level
	}
	return ""
}

// Revisions returns what is applied, and a channel that closes with the next change.
func (x *Index) Revisions() (Revisions, <-chan struct{}) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.revisions, x.changed
}

// Stats holds counts for people and metrics.
type Stats struct {
	Users, Disabled, Roles, Rooms, Members, Quarantined int
}

// Stats counts.
func (x *Index) Stats() Stats {
	x.mu.RLock()
	defer x.mu.RUnlock()
	s := Stats{Users: len(x.users), Roles: len(x.roles), Rooms: len(x.rooms), Members: x.memberCount}
	for _, q := range x.quarantine {
		s.Quarantined += len(q)
	}
	return s
}

// Quarantined lists the quarantined records, users whose key belongs to another user, and roles of
// which a grant is left out.
func (x *Index) Quarantined() []Quarantine {
	x.mu.RLock()
	defer x.mu.RUnlock()
	var all []Quarantine
	for b := range Bucket(NumBuckets) {
		for _, k := range slices.Sorted(maps.Keys(x.quarantine[b])) {
			all = append(all, x.quarantine[b][k])
		}
	}
	if len(x.users) != len(x.keys) {
		for _, u := range x.users {
			if holder := x.keys[u.Key]; holder != u {
				all = append(all, Quarantine{Bucket: Users, Key: u.Name, Revision: u.revision,
					Why: "its key belongs to " + holder.Name})
			}
		}
	}
	return append(all, x.trimmedRoles()...)
}

// StoredUser is a user with the revision of its record.
type StoredUser struct {
	User
	Revision uint64
	Rooms    map[string]string // level by room
	SSO      StoredBinding
}

// User returns a user's record.
func (x *Index) User(name string) (StoredUser, bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	u, ok := x.users[name]
	if !ok {
		return StoredUser{}, false
	}
	return StoredUser{User: u.User, Revision: u.revision, Rooms: x.levels(name), SSO: x.bindingOf(u)}, true
}

// UserRecord is [Index.User] without the rooms, in constant time.
func (x *Index) UserRecord(name string) (StoredUser, bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	u, ok := x.users[name]
	if !ok {
		return StoredUser{}, false
	}
	return StoredUser{User: u.User, Revision: u.revision, SSO: x.bindingOf(u)}, true
}

// QuarantinedUser returns why a user's record is quarantined, if it is.
func (x *Index) QuarantinedUser(name string) (Quarantine, bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	q, ok := x.quarantine[Users][name]
	return q, ok
}

// Deleted returns the revision at which a record was deleted, 0 if there was none or is one.
func (x *Index) Deleted(b Bucket, key string) uint64 {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.deleted[b][key]
}

// DeletedKeys lists the records that were deleted, in order.
func (x *Index) DeletedKeys(b Bucket) []string { return slices.Collect(x.DeletedAfter(b, "")) }

// Holder returns the name of the user who logs in with that key.
func (x *Index) Holder(key string) (string, bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	u, ok := x.keys[key]
	if !ok {
		return "", false
	}
	return u.Name, true
}

// Lookalike returns an existing user whose name looks like that one.
func (x *Index) Lookalike(name string) (string, bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	other, ok := x.skeletons[Skeleton(name)]
	return other, ok && other != name
}

// EnabledAdmins counts the users who may change users, without those who expire.
func (x *Index) EnabledAdmins() int {
	x.mu.RLock()
	defer x.mu.RUnlock()
	n := 0
	if x.roleUsers[RoleAdmin] == 0 {
		return 0
	}
	for _, u := range x.users {
		if u.Administers() && x.keys[u.Key] == u {
			n++
		}
	}
	return n
}

// UserPage lists up to limit users with the prefix that follow after. next is "" at the end.
func (x *Index) UserPage(after, prefix string, limit int) (page []StoredUser, next string) {
	x.mu.Lock() // sorting the names writes to the index
	defer x.mu.Unlock()
	if x.names == nil {
		x.names = slices.Sorted(maps.Keys(x.users))
	}
	from := max(after, prefix)
	i := sort.Search(len(x.names), func(i int) bool {
		return x.names[i] > from || after < prefix &&
			x.names[i] == prefix
	})
	for ; i < len(x.names) && strings.HasPrefix(x.names[i], prefix); i++ {
		if len(page) == limit {
			return page, page[limit-1].Name
		}
		u := x.users[x.names[i]]
		page = append(page, StoredUser{User: u.User, Revision: u.revision, SSO: x.bindingOf(u)})
	}
	return page, ""
}

// StoredRole is a role with the revision of its record, 0 for built-in roles.
type StoredRole struct {
	Role
	Revision uint64
	Users    int
	Builtin  bool
	Trimmed  bool // the record has a grant that is not in force, and not in Role
}

// Role returns a role.
func (x *Index) Role(name string) (StoredRole, bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	r, ok := x.roles[name]
	if !ok {
		return StoredRole{}, false
	}
	return x.storedRole(r), true
}

func (x *Index) storedRole(r *role) StoredRole {
	return StoredRole{Role: displayed(r.Role), Revision: r.revision, Users: x.roleUsers[r.Name],
		Builtin: r.revision == 0, Trimmed: r.whole != nil}
}

// RoleList lists all roles by name.
func (x *Index) RoleList() []StoredRole { return slices.Collect(x.RolesAfter("")) }

// StoredRoom is a room with the revision of its record.
type StoredRoom struct {
	Room
	Revision uint64
	Members  map[string]string // level by user
}

// Room returns a room with its members.
func (x *Index) Room(name string) (StoredRoom, bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	r, ok := x.rooms[name]
	if !ok {
		return StoredRoom{}, false
	}
	members := map[string]string{r.Owner: x.level(name, r.Owner)}
	for user := range x.members[name] {
		members[user] = x.level(name, user)
	}
	maps.DeleteFunc(members, func(_, level string) bool { return level == "" })
	return StoredRoom{Room: r.Room, Revision: r.revision, Members: members}, true
}

// RoomList lists all rooms by name, without members.
func (x *Index) RoomList() []StoredRoom { return slices.Collect(x.RoomsAfter("")) }

// RoomRecord is [Index.Room] without the members, in constant time.
func (x *Index) RoomRecord(name string) (StoredRoom, bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	r, ok := x.rooms[name]
	if !ok {
		return StoredRoom{}, false
	}
	return StoredRoom{Room: r.Room, Revision: r.revision}, true
}

// Level returns the user's level in a room, "" for none.
func (x *Index) Level(roomName, userName string) string {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.level(roomName, userName)
}

// Owned lists the rooms whose records name the user as the owner.
func (x *Index) Owned(userName string) []string {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return slices.Sorted(maps.Keys(x.owned[userName]))
}

// IsMember reports whether a change of the room may concern the user.
func (x *Index) IsMember(roomName, userName string) bool {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.owned[userName][roomName] || x.members[roomName][userName]
}
