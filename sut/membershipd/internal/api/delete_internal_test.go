package api

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/users"
)

// refused wants a change of self to fail with that code.
func (c *cluster) refused(do handler, req any, code control.Code) {
	c.t.Helper()
	body, err := json.Marshal(req)
	if err != nil {
		c.t.Fatal(err)
	}
	_, err = do(c.t.Context(), self, body)
	wantControl(c.t, err, code)
}

// saveCopy writes what a node knows to a directory, as if the node had stopped now.
func (c *cluster) saveCopy(a *Server) (dir string) {
	c.t.Helper()
	var lineage access.Lineage
	for b, name := range users.BucketNames {
		info, err := c.js.StreamInfo(c.t.Context(), streams.BucketStream(name))
		if err != nil {
			c.t.Fatal(err)
		}
		lineage[b] = info.Created.UTC().Format(time.RFC3339Nano)
	}
	dir = filepath.Join(c.t.TempDir(), "access")
	store := access.NewStore(dir)
	defer store.Close()
	if err := store.Save(a.users.Index(), lineage); err != nil {
		c.t.Fatal(err)
	}
	return dir
}

// TestDelete deletes users and rooms, and gives their names to others.
func TestDelete(t *testing.T) {
	c := newCluster(t, 0)
	a, other := c.node("n1"), c.node("n2")
	c.add(a, "root-admin", access.RoleAdmin)
	alice, olga := c.add(a, "alice", access.RoleMember), c.add(a, "olga", access.RoleMember)
	monitor := c.add(a, "monica", access.RoleMonitor)
	for _, name := range []string{"desk", "floor"} {
		c.change(a.roomCreate, control.RoomCreateRequest{Name: name, Owner: "olga", Subjects: []string{name + ".>"}})
		c.change(a.roomGrant, control.RoomGrantRequest{Room: name, User: "alice", Level: access.LevelOwner})
	}
	before := c.saveCopy(a)

	for _, e := range a.userEndpoints() {
		if slices.Contains([]string{control.SubjectUsersDelete, control.SubjectRoomsDelete, control.SubjectRoomsUpdate},
			e.subject) {
			for _, key := range []string{alice, olga, monitor} {
				_, err := a.reauthorize(caller{key: key, need: e.need})
				wantControl(t, err, control.Denied)
			}
		}
	}
	c.refused(a.userDelete, control.UserRequest{Name: "nosuch"}, control.NotFound)
	c.refused(a.userDelete, control.UserRequest{Name: "root-admin"}, control.Conflict) // the last administrator
	c.refused(a.userDelete, control.UserRequest{Name: "olga"}, control.Conflict)       // owns rooms
	c.refused(a.userDelete, control.UserRequest{Name: "alice", Expect: new(uint64)}, control.Conflict)

	ch := c.change(a.userDelete, control.UserRequest{Name: "alice"})
	if again := c.change(other.userDelete, control.UserRequest{Name: "alice"}); again.Changed ||
		again.Revision != ch.Revision {
		t.Errorf("delete again: %+v after %+v", again, ch)
	}
	late := c.nodeIn("n3", before)
	for _, n := range c.nodes {
		if _, err := n.users.Index().Login(alice); err == nil {
			t.Errorf("%s lets a deleted user in", n.node)
		}
	}

	// A grant that was on its way while the user was deleted must not reach the next user of that
	// name.
	ghost := access.Member{Schema: access.Schema, Room: "desk", User: "alice", Level: access.LevelOwner}
	if _, err := late.js.Publish(t.Context(), streams.KeySubject(streams.BucketMembers, "desk.alice"), nil,
		mustEncode(t, ghost), nil); err != nil {
		t.Fatal(err)
	}
	next := userKey(t)
	users := control.UserImportRequest{Users: []control.UserAddRequest{{Name: "alice", Key: next, Role: "member"}}}
	if resp, err := late.userImport(t.Context(), self, mustEncode(t, users)); err != nil ||
		resp.(control.UserImportResponse).Added != 1 {
		t.Fatalf("import a deleted name: %+v, %v", resp, err)
	}
	c.add(a, "nora", access.RoleMember) // a node that has applied this has applied what came before
	for _, n := range c.nodes {
		u, _ := n.users.Index().User("alice")
		if _, err := n.users.Index().Login(alice); err == nil || u.Key != next || len(u.Rooms) > 0 {
			t.Errorf("%s has the new alice as %+v; the old key: %v", n.node, u, err)
		}
	}
}

// TestEditRooms changes and deletes rooms.
func TestEditRooms(t *testing.T) {
	c := newCluster(t, 0)
	a := c.node("n1")
	for _, name := range []string{"alice", "olga", "mike"} {
		c.add(a, name, access.RoleMember)
	}
	room := func() access.StoredRoom { r, _ := a.users.Index().Room("desk"); return r }
	create := control.RoomCreateRequest{Name: "desk", Owner: "olga", Subjects: []string{"desk.>"}, Description: "old"}
	c.change(a.roomCreate, create)
	c.change(a.roomGrant, control.RoomGrantRequest{Room: "desk", User: "mike", Level: access.LevelMember})

	c.refused(a.roomRevoke, control.RoomRevokeRequest{Room: "desk", User: "olga"}, control.Conflict)
	c.refused(a.roomUpdate, control.RoomUpdateRequest{Name: "desk", Owner: "nosuch"}, control.NotFound)
	c.refused(a.roomUpdate, control.RoomUpdateRequest{Name: "nosuch", Owner: "alice"}, control.NotFound)
	c.refused(a.roomUpdate, control.RoomUpdateRequest{Name: "desk", Subjects: []string{">"}}, control.Invalid)
	c.refused(a.roomUpdate, control.RoomUpdateRequest{Name: "desk", Owner: "alice", Expect: new(uint64)},
		control.Conflict)
	c.change(a.roomUpdate, control.RoomUpdateRequest{Name: "desk", Owner: "alice"})
	if r := room(); r.Owner != "alice" || r.Members["olga"] != "" || r.Members["mike"] == "" || r.Description != "old" {
		t.Errorf("after the transfer: %+v", r)
	}
	none := ""
	c.change(a.roomUpdate, control.RoomUpdateRequest{Name: "desk", Subjects: []string{"table.>"}, Description: &none})
	if r := room(); r.Owner != "alice" || !slices.Equal(r.Subjects, []string{"table.>"}) || r.Description != "" {
		t.Errorf("after the change: %+v", r)
	}
	c.change(a.userDelete, control.UserRequest{Name: "olga"})

	c.change(a.roomDelete, control.RoomRequest{Name: "desk"})
	create.Owner = "alice"
	c.change(a.roomCreate, create)
	if r := room(); len(r.Members) != 1 || r.Members["alice"] != access.LevelOwner {
		t.Errorf("a new room has the members of the old one: %+v", r)
	}
}

func mustEncode(t *testing.T, v any) []byte {
	t.Helper()
	b, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// A node that has missed the deletion of a room still grants its memberships.
func TestRevokeInARoomThatWasCreatedAgain(t *testing.T) {
	c := newCluster(t, 0)
	a := c.node("n1")
	alone := a.health
	a.health = func() health.Snapshot {
		s := alone()
		s.Peers = []health.Peer{{Name: "n2"}}
		return s
	}
	c.add(a, "olga", access.RoleMember)
	c.add(a, "mike", access.RoleMember)
	create := control.RoomCreateRequest{Name: "desk", Owner: "olga", Subjects: []string{"desk.>"}}
	grant := control.RoomGrantRequest{Room: "desk", User: "mike", Level: access.LevelMember}
	c.change(a.roomCreate, create)
	t.Run("while n2 runs", func(t *testing.T) {
		(&cluster{t: t, js: c.js}).node("n2")
		untilTrue(t, "n2 knows the member", func() bool {
			return slices.Contains(c.change(a.roomGrant, grant).Applied, "n2")
		})
	})
	c.change(a.roomDelete, control.RoomRequest{Name: "desk"})
	c.change(a.roomCreate, create)
	ch := c.change(a.roomRevoke, control.RoomRevokeRequest{Room: "desk", User: "mike"})
	if ch.Changed || !slices.Equal(ch.Applied, []string{"n1"}) || !slices.Equal(ch.Pending, []string{"n2"}) {
		t.Errorf("got %+v, want no change, and n2 pending", ch)
	}
}
