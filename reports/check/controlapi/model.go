// Package controlapi is a model of membershipd's control API for users, roles and rooms. It follows
// the API's documentation and shares no code with the daemon.
//
// The daemon decides about one kind of record at a time. It may read the other kinds earlier: a role
// can be deleted while a user gets it. So changes of different kinds must not overlap in a history,
// unless one of them has no answer.
package controlapi

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// Kinds of records.
const (
	Users   = "users"
	Roles   = "roles"
	Rooms   = "rooms"
	Members = "members"
)

// Codes of refusals that depend on the records.
const (
	Conflict = "conflict"
	NotFound = "not_found"
)

// Roles that exist without a record. If a call uses RoleAdmin, the cluster must have no administrators
// but those that the calls make.
const (
	RoleMember = "member"
	RoleAdmin  = "admin"
)

const levelOwner = "owner"

// A Request has the fields of all requests, under the API's names.
type Request struct {
	Name          string   `json:"name,omitempty"`
	Expect        *uint64  `json:"expect,omitempty"`
	Key           string   `json:"nkey,omitempty"`
	Role          string   `json:"role,omitempty"`
	Expires       string   `json:"expires,omitempty"`
	UnlessDeleted bool     `json:"unless_deleted,omitempty"`
	Publish       []string `json:"publish,omitempty"`
	Owner         string   `json:"owner,omitempty"`
	Subjects      []string `json:"subjects,omitempty"`
	Room          string   `json:"room,omitempty"`
	User          string   `json:"user,omitempty"`
	Level         string   `json:"level,omitempty"`
	Prefix        string   `json:"prefix,omitempty"`
	After         string   `json:"after,omitempty"`
	Limit         int      `json:"limit,omitempty"`
	Second        *Request `json:"second,omitempty"` // user of an import, with the role [RoleMember]
}

// A Record is a user, a role or a room, as the API shows it.
type Record struct {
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

// An Answer is that to a change or to a read. A read of one record is a list of one.
type Answer struct {
	Changed  bool     `json:"changed,omitempty"`
	Revision uint64   `json:"revision,omitempty"`
	Records  []Record `json:"records,omitempty"`
	Next     string   `json:"next,omitempty"`
	Done     int      `json:"done,omitempty"` // users of an import, if it has a second one
}

// A Call is a request with its answer. An import of two users has no revision.
type Call struct {
	Method  string  `json:"method"` // such as "users.add"
	Request Request `json:"request"`
	Answer  Answer  `json:"answer,omitzero"`
}

// Kind is the kind of record that the call is about.
func (c Call) Kind() string {
	kind, verb, _ := strings.Cut(c.Method, ".")
	if verb == "grant" || verb == "revoke" {
		return Members
	}
	return kind
}

// Reads reports whether the call never changes anything.
func (c Call) Reads() bool {
	return strings.HasSuffix(c.Method, ".show") || strings.HasSuffix(c.Method, ".list")
}

// Known reports whether the model has the method.
func (c Call) Known() bool { return methods[c.Method] != nil }

// A state has all records, by kind and name: "users/alice". It is never changed, only replaced.
type state map[string]entry

type entry struct {
	Record
	Deleted   bool   `json:",omitempty"`
	OwnerGone bool   `json:",omitempty"` // a room whose owner was deleted; a new user of that name is no owner
	Level     string `json:",omitempty"` // of a member, whose name is "room.user"
}

func (s state) get(kind, name string) (entry, bool) {
	e, ok := s[kind+"/"+name]
	return e, ok && !e.Deleted
}

func (s state) has(kind, name string) bool {
	_, ok := s.get(kind, name)
	return ok || kind == Roles && (name == RoleMember || name == RoleAdmin)
}

// all returns the records of a kind that fit, in the order of their names. Nil fits all.
func (s state) all(kind string, fits func(entry) bool) (found []entry) {
	for key, e := range s {
		if strings.HasPrefix(key, kind+"/") && !e.Deleted && (fits == nil || fits(e)) {
			found = append(found, e)
		}
	}
	slices.SortFunc(found, func(a, b entry) int { return cmp.Compare(a.Name, b.Name) })
	return found
}

func (s state) usersWith(role string) int {
	return len(s.all(Users, func(u entry) bool { return u.Role == role }))
}

// level is that of a user in a room, or "".
func (s state) level(room, user string) string {
	if r, _ := s.get(Rooms, room); r.Owner == user && !r.OwnerGone {
		return levelOwner
	}
	m, _ := s.get(Members, room+"."+user)
	return m.Level
}

// A decision is what the API may do with a call in one state.
type decision struct {
	Call
	state

	refusals []string // codes of all reasons against the call; the daemon may give any of them
	certain  bool     // one of the reasons holds, as far as the model knows
	// late is set for a change without an answer. It may take effect long after the daemon has looked at
	// the other kinds of records.
	late bool
	want Answer
}

// refuse notes a reason against the call, if it holds.
func (d *decision) refuse(holds bool, code string) {
	if holds {
		d.refusals, d.certain = append(d.refusals, code), true
	}
}

// refuseAcross is refuse for a reason that lies in another kind of record.
func (d *decision) refuseAcross(holds bool, code string) { d.refuse(holds && !d.late, code) }

// expect refuses a request that is meant for another revision of the record.
func (d *decision) expect(e entry, exists bool) {
	switch want := d.Request.Expect; {
	case want == nil:
	case !exists:
		d.refuse(*want != 0, Conflict)
	case e.Revision == 0 && *want != 0:
		d.refusals = append(d.refusals, Conflict)
	default:
		d.refuse(*want == 0 || *want != e.Revision, Conflict)
	}
}

// existing returns the record that the request names.
func (d *decision) existing() entry {
	e, ok := d.get(d.Kind(), d.Request.Name)
	d.refuse(!ok, NotFound)
	d.expect(e, ok)
	return e
}

// put writes the record that the call is about, unless it is so already.
func (d *decision) put(e entry) {
	key := d.Kind() + "/" + e.Name
	old := d.state[key]
	if e.Revision = old.Revision; reflect.DeepEqual(e, old) {
		d.want.Revision = old.Revision
		return
	}
	e.Revision, d.want.Changed = d.Answer.Revision, true
	d.state = maps.Clone(d.state)
	d.state[key] = e
}

// remove deletes the record that the request names, and the memberships that fit.
func (d *decision) remove(member func(room, user string) bool) {
	name := d.Request.Name
	_, known := d.state[d.Kind()+"/"+name]
	d.refuse(!known, NotFound)
	if d.put(entry{Record: Record{Name: name}, Deleted: true}); !d.want.Changed || member == nil {
		return
	}
	for _, m := range d.all(Members, nil) {
		if room, user, _ := strings.Cut(m.Name, "."); member(room, user) {
			delete(d.state, Members+"/"+m.Name)
		}
	}
}

var methods = map[string]func(*decision){
	"users.add":       (*decision).addUser,
	"users.import":    (*decision).importUsers,
	"users.disable":   changeUser(func(_ *decision, u *entry) { u.Disabled = true }),
	"users.enable":    changeUser(func(_ *decision, u *entry) { u.Disabled = false }),
	"users.setexpiry": changeUser(func(d *decision, u *entry) { u.Expires = d.Request.Expires }),
	"users.setrole":   changeUser((*decision).setRole),
	"users.rotate":    changeUser((*decision).setKey),
	"users.delete":    (*decision).deleteUser,
	"roles.put":       (*decision).putRole,
	"roles.delete":    (*decision).deleteRole,
	"rooms.create":    (*decision).createRoom,
	"rooms.update":    (*decision).updateRoom,
	"rooms.delete":    (*decision).deleteRoom,
	"rooms.grant":     (*decision).setLevel,
	"rooms.revoke":    (*decision).setLevel,
	"users.show":      (*decision).show,
	"roles.show":      (*decision).show,
	"rooms.show":      (*decision).show,
	"users.list":      (*decision).list,
	"roles.list":      (*decision).list,
	"rooms.list":      (*decision).list,
}

// lookalikes are the characters that people confuse.
var lookalikes = strings.NewReplacer("0", "o", "1", "l", "_", "-")

func (d *decision) addUser() {
	r := d.Request
	if u, ok := d.get(Users, r.Name); ok {
		d.refuse(u.Key != r.Key, Conflict)
		d.put(u)
		return
	}
	similar := d.all(Users, func(u entry) bool { return lookalikes.Replace(u.Name) == lookalikes.Replace(r.Name) })
	d.refuse(len(similar) > 0 || r.UnlessDeleted && d.state[Users+"/"+r.Name].Deleted, Conflict)
	u := entry{Record: Record{Name: r.Name, Expires: r.Expires}}
	d.setKey(&u)
	d.setRole(&u)
	d.put(u)
}

// importUsers adds both users in one step, or only the first if the second one is refused.
func (d *decision) importUsers() {
	if d.addUser(); d.Request.Second == nil {
		return
	}
	second := &decision{Call: Call{Method: d.Method, Request: *d.Request.Second}, state: d.state}
	second.addUser()
	d.want.Done, d.want.Revision = 1, 0
	if !second.certain {
		d.state, d.want.Done, d.want.Changed = second.state, 2, d.want.Changed || second.want.Changed
	}
}

func changeUser(change func(*decision, *entry)) func(*decision) {
	return func(d *decision) {
		u := d.existing()
		change(d, &u)
		d.keepAdmin(u)
		d.put(u)
	}
}

func administers(u entry) bool { return u.Role == RoleAdmin && !u.Disabled && u.Expires == "" }

// keepAdmin refuses to make next of the user that the request names, if that is the last administrator.
func (d *decision) keepAdmin(next entry) {
	admins := d.all(Users, administers)
	d.refuse(len(admins) == 1 && admins[0].Name == d.Request.Name && !administers(next), Conflict)
}

func (d *decision) setKey(u *entry) {
	u.Key = d.Request.Key
	d.refuse(len(d.all(Users, func(o entry) bool { return o.Key == u.Key && o.Name != u.Name })) > 0, Conflict)
}

func (d *decision) setRole(u *entry) {
	u.Role = d.Request.Role
	d.refuseAcross(!d.has(Roles, u.Role), NotFound)
}

func (d *decision) deleteUser() {
	name := d.Request.Name
	owned := d.all(Rooms, func(r entry) bool { return r.Owner == name })
	if u, ok := d.get(Users, name); ok {
		d.expect(u, true)
		d.keepAdmin(entry{})
		d.refuseAcross(len(owned) > 0, Conflict)
	}
	if d.remove(func(_, user string) bool { return user == name }); d.want.Changed {
		for _, r := range owned {
			r.OwnerGone = true
			d.state[Rooms+"/"+r.Name] = r
		}
	}
}

func (d *decision) putRole() {
	d.expect(d.get(Roles, d.Request.Name))
	d.put(entry{Record: Record{Name: d.Request.Name, Publish: d.Request.Publish}})
}

func (d *decision) deleteRole() {
	d.refuseAcross(d.has(Roles, d.Request.Name) && d.usersWith(d.Request.Name) > 0, Conflict)
	d.remove(nil)
}

func (d *decision) createRoom() {
	r := d.Request
	room, ok := d.get(Rooms, r.Name)
	if ok {
		d.refuse(room.Owner != r.Owner || !slices.Equal(room.Subjects, r.Subjects), Conflict)
	} else {
		room = entry{Record: Record{Name: r.Name, Subjects: r.Subjects}}
		d.setOwner(&room)
	}
	d.put(room)
}

func (d *decision) updateRoom() {
	room := d.existing()
	if d.Request.Owner != "" {
		d.setOwner(&room)
	}
	if len(d.Request.Subjects) > 0 {
		room.Subjects = d.Request.Subjects
	}
	d.put(room)
}

func (d *decision) setOwner(room *entry) {
	room.Owner, room.OwnerGone = d.Request.Owner, !d.has(Users, d.Request.Owner)
	d.refuseAcross(room.OwnerGone, NotFound)
}

func (d *decision) deleteRoom() {
	d.remove(func(room, _ string) bool { return room == d.Request.Name })
}

func (d *decision) setLevel() {
	r := d.Request
	room, ok := d.get(Rooms, r.Room)
	d.refuse(!ok || !d.has(Users, r.User), NotFound)
	d.refuseAcross(room.Owner == r.User && r.Level != levelOwner, Conflict)
	if d.late || d.level(r.Room, r.User) != r.Level {
		d.put(entry{Record: Record{Name: r.Room + "." + r.User}, Level: r.Level})
	}
}

func (d *decision) show() {
	r := d.shown(d.existing())
	levels := map[string]string{}
	switch d.Kind() {
	case Users:
		for _, room := range d.all(Rooms, nil) {
			levels[room.Name] = d.level(room.Name, r.Name)
		}
		r.Rooms = levels
	case Rooms:
		for _, user := range d.all(Users, nil) {
			levels[user.Name] = d.level(r.Name, user.Name)
		}
		r.Members = levels
	}
	maps.DeleteFunc(levels, func(_, level string) bool { return level == "" })
	d.want.Records = []Record{r}
}

func (d *decision) list() {
	page := d.all(d.Kind(), func(e entry) bool { return e.Name > d.Request.After })
	if limit := d.Request.Limit; limit > 0 && len(page) > limit {
		page, d.want.Next = page[:limit], page[limit-1].Name
	}
	for _, e := range page {
		d.want.Records = append(d.want.Records, d.shown(e))
	}
}

func (d *decision) shown(e entry) Record {
	if d.Kind() == Roles {
		e.Users = d.usersWith(e.Name)
	}
	return e.Record
}
