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

	"github.com/unibus/unibus/reports/history"
)

// Codes of refusals that depend on the records.
const (
	Conflict = "conflict"
	NotFound = "not_found"
)

const levelOwner = "owner"

// Knows reports whether the model has the method.
func Knows(method string) bool { return methods[method] != nil }

// A state has all records, by kind and name: "users/alice". It is never changed, only replaced.
type state map[string]entry

type entry struct {
	history.ControlRecord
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
	return ok || kind == history.ControlRoles && (name == history.RoleMember || name == history.RoleAdmin)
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
	return len(s.all(history.ControlUsers, func(u entry) bool { return u.Role == role }))
}

// level is that of a user in a room, or "".
func (s state) level(room, user string) string {
	if r, _ := s.get(history.ControlRooms, room); r.Owner == user && !r.OwnerGone {
		return levelOwner
	}
	m, _ := s.get(history.ControlMembers, room+"."+user)
	return m.Level
}

// A decision is what the API may do with a call in one state.
type decision struct {
	history.ControlCall
	state

	refusals []string // codes of all reasons against the call; the daemon may give any of them
	certain  bool     // one of the reasons holds, as far as the model knows
	// late is set for a change without an answer. It may take effect long after the daemon has looked at
	// the other kinds of records.
	late bool
	want history.ControlAnswer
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
	if d.put(entry{ControlRecord: history.ControlRecord{Name: name}, Deleted: true}); !d.want.Changed || member == nil {
		return
	}
	for _, m := range d.all(history.ControlMembers, nil) {
		if room, user, _ := strings.Cut(m.Name, "."); member(room, user) {
			delete(d.state, history.ControlMembers+"/"+m.Name)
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
	if u, ok := d.get(history.ControlUsers, r.Name); ok {
		d.refuse(u.Key != r.Key, Conflict)
		d.put(u)
		return
	}
	looksAlike := func(u entry) bool { return lookalikes.Replace(u.Name) == lookalikes.Replace(r.Name) }
	similar := d.all(history.ControlUsers, looksAlike)
	d.refuse(len(similar) > 0 || r.UnlessDeleted && d.state[history.ControlUsers+"/"+r.Name].Deleted, Conflict)
	u := entry{ControlRecord: history.ControlRecord{Name: r.Name, Expires: r.Expires}}
	d.setKey(&u)
	d.setRole(&u)
	d.put(u)
}

// importUsers adds both users in one step, or only the first if the second one is refused.
func (d *decision) importUsers() {
	if d.addUser(); d.Request.Second == nil {
		return
	}
	second := &decision{ControlCall: history.ControlCall{Method: d.Method, Request: *d.Request.Second}, state: d.state}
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

func administers(u entry) bool { return u.Role == history.RoleAdmin && !u.Disabled && u.Expires == "" }

// keepAdmin refuses to make next of the user that the request names, if that is the last administrator.
func (d *decision) keepAdmin(next entry) {
	admins := d.all(history.ControlUsers, administers)
	d.refuse(len(admins) == 1 && admins[0].Name == d.Request.Name && !administers(next), Conflict)
}

func (d *decision) setKey(u *entry) {
	u.Key = d.Request.Key
	sharesKey := func(o entry) bool { return o.Key == u.Key && o.Name != u.Name }
	d.refuse(len(d.all(history.ControlUsers, sharesKey)) > 0, Conflict)
}

func (d *decision) setRole(u *entry) {
	u.Role = d.Request.Role
	d.refuseAcross(!d.has(history.ControlRoles, u.Role), NotFound)
}

func (d *decision) deleteUser() {
	name := d.Request.Name
	owned := d.all(history.ControlRooms, func(r entry) bool { return r.Owner == name })
	if u, ok := d.get(history.ControlUsers, name); ok {
		d.expect(u, true)
		d.keepAdmin(entry{})
		d.refuseAcross(len(owned) > 0, Conflict)
	}
	if d.remove(func(_, user string) bool { return user == name }); d.want.Changed {
		for _, r := range owned {
			r.OwnerGone = true
			d.state[history.ControlRooms+"/"+r.Name] = r
		}
	}
}

func (d *decision) putRole() {
	d.expect(d.get(history.ControlRoles, d.Request.Name))
	d.put(entry{ControlRecord: history.ControlRecord{Name: d.Request.Name, Publish: d.Request.Publish}})
}

func (d *decision) deleteRole() {
	d.refuseAcross(d.has(history.ControlRoles, d.Request.Name) && d.usersWith(d.Request.Name) > 0, Conflict)
	d.remove(nil)
}

func (d *decision) createRoom() {
	r := d.Request
	room, ok := d.get(history.ControlRooms, r.Name)
	if ok {
		d.refuse(room.Owner != r.Owner || !slices.Equal(room.Subjects, r.Subjects), Conflict)
	} else {
		room = entry{ControlRecord: history.ControlRecord{Name: r.Name, Subjects: r.Subjects}}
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
	room.Owner, room.OwnerGone = d.Request.Owner, !d.has(history.ControlUsers, d.Request.Owner)
	d.refuseAcross(room.OwnerGone, NotFound)
}

func (d *decision) deleteRoom() {
	d.remove(func(room, _ string) bool { return room == d.Request.Name })
}

func (d *decision) setLevel() {
	r := d.Request
	room, ok := d.get(history.ControlRooms, r.Room)
	d.refuse(!ok || !d.has(history.ControlUsers, r.User), NotFound)
	d.refuseAcross(room.Owner == r.User && r.Level != levelOwner, Conflict)
	if d.late || d.level(r.Room, r.User) != r.Level {
		d.put(entry{ControlRecord: history.ControlRecord{Name: r.Room + "." + r.User}, Level: r.Level})
	}
}

func (d *decision) show() {
	r := d.shown(d.existing())
	levels := map[string]string{}
	switch d.Kind() {
	case history.ControlUsers:
		for _, room := range d.all(history.ControlRooms, nil) {
			levels[room.Name] = d.level(room.Name, r.Name)
		}
		r.Rooms = levels
	case history.ControlRooms:
		for _, user := range d.all(history.ControlUsers, nil) {
			levels[user.Name] = d.level(r.Name, user.Name)
		}
		r.Members = levels
	}
	maps.DeleteFunc(levels, func(_, level string) bool { return level == "" })
	d.want.Records = []history.ControlRecord{r}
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

func (d *decision) shown(e entry) history.ControlRecord {
	if d.Kind() == history.ControlRoles {
		e.Users = d.usersWith(e.Name)
	}
	return e.ControlRecord
}
