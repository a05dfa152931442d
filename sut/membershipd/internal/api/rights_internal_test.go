package api

import (
	"context"
	"encoding/json"
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// identified returns the caller as a node identifies it when the request arrives.
func identified(t *testing.T, a *Server, key string, n need) caller {
	t.Helper()
	who, err := a.reauthorize(caller{key: key, need: n})
	if err != nil {
		t.Fatal(err)
	}
	return who
}

// TestRightsAreThoseOfTheMoment revokes rights while requests wait. They must be denied without any
// effect.
func TestRightsAreThoseOfTheMoment(t *testing.T) {
	c, ctx := newCluster(t, 0), t.Context()
	other, a := c.node("n1"), c.node("n2")
	eve, ann := c.add(other, "eve", access.RoleAdmin), c.add(other, "ann", access.RoleAdmin)
	owner := c.add(other, "olga", access.RoleMember)
	c.add(other, "other", access.RoleAdmin)
	for _, room := range []string{"desk", "floor"} {
		c.change(other.roomCreate, control.RoomCreateRequest{Name: room,
			Owner: "olga", Subjects: []string{room + ".>"}})
	}
	pub, pub2 := userKey(t), userKey(t)
	waiting := map[string]struct {
		key    string
		need   need
		handle handler
		req    any
	}{
		"users.add": {eve, needWrite, a.userAdd, control.UserAddRequest{Name: "backdoor", Key: pub,
			Role: access.RoleAdmin}},
		"users.import": {eve, needWrite, a.userImport, control.UserImportRequest{
			Users: []control.UserAddRequest{{Name: "side-door", Key: pub2, Role: access.RoleAdmin}}}},
		"users.setrole": {eve, needWrite, a.userSetRole, control.UserSetRoleRequest{Name: "olga",
			Role: access.RoleAdmin}},
		"roles.put": {eve, needWrite, a.rolePut, control.RolePutRequest{
			Role: access.Role{Name: "reader", Subscribe: []string{"a.>"}}}},
		"rooms.create": {eve, needWrite, a.roomCreate, control.RoomCreateRequest{Name: "den", Owner: "eve",
			Subjects: []string{"den.>"}}},
		"users.delete":  {eve, needWrite, a.userDelete, control.UserRequest{Name: "other"}},
		"rooms.delete":  {eve, needWrite, a.roomDelete, control.RoomRequest{Name: "desk"}},
		"rooms.update":  {eve, needWrite, a.roomUpdate, control.RoomUpdateRequest{Name: "desk", Owner: "eve"}},
		"settings.put":  {eve, needWrite, a.put, control.PutRequest{Name: "motd", Value: "hello"}},
		"cluster.scale": {eve, needWrite, a.scale, control.ScaleRequest{Replicas: 3}},
		"admin's grant": {ann, needNothing, a.roomGrant, control.RoomGrantRequest{Room: "desk", User: "ann",
			Level: access.LevelOwner}},
		"an owner's grant": {owner, needNothing, a.roomGrant,
			control.RoomGrantRequest{Room: "floor", User: "eve", Level: access.LevelOwner}},
	}
	for b := range a.writing { // block all changes on this node
		a.writing[b] <- struct{}{}
	}
	var leave []func()
	for range writesPerKey {
		for _, name := range []string{"motd", control.SettingReplicas} {
			l, ok := a.keys.enter(ctx, name)
			if !ok {
				t.Fatal("the key is not free")
			}
			leave = append(leave, l)
		}
	}
	type answer struct {
		what string
		err  error
	}
	answers := make(chan answer, len(waiting))
	for what, w := range waiting {
		who := identified(t, a, w.key, w.need)
		body, err := json.Marshal(w.req)
		if err != nil {
			t.Fatal(err)
		}
		go func() {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), servertest.WaitTimeout)
			defer cancel()
			_, err := w.handle(ctx, who, body)
			answers <- answer{what, err}
		}()
	}
	c.change(other.userDisable, control.UserRequest{Name: "eve"})
	c.change(other.userSetRole, control.UserSetRoleRequest{Name: "ann", Role: access.RoleMember})
	c.change(other.userDisable, control.UserRequest{Name: "olga"})
	before, _ := other.users.Index().Revisions()
	for b := range a.writing {
		<-a.writing[b]
	}
	for _, l := range leave {
		l()
	}
	for range waiting {
		got := <-answers
		t.Run(got.what, func(t *testing.T) { wantControl(t, got.err, control.Denied) })
	}
	// a node that has applied this has applied everything before it
	c.change(other.userEnable, control.UserRequest{Name: "olga"})
	after, _ := other.users.Index().Revisions()
	if before[access.Users]++; after != before {
		t.Errorf("requests were denied, and something was written: the buckets ended at %v, and end at %v", before,
			after)
	}
	_, err := other.get(ctx, self, []byte(`{"name":"motd"}`))
	wantControl(t, err, control.NotFound)
}

// The real leader can accept a write that a deposed one refuses. The caller must hear that it was done. An
// equal write of another request is not the caller's.
func TestRefusedAndDone(t *testing.T) {
	for _, own := range []bool{true, false} {
		a, ctx := newCluster(t, 0).node("n2"), t.Context()
		p := plan{key: "clerk", record: access.Role{Schema: access.Schema, Name: "clerk"}}
		var written uint64
		got, err := a.commit(ctx, self, "roles.put", access.Roles, func(who caller) (plan, error) {
			if written > 0 {
				return plan{unchanged: true, revision: written}, nil
			}
			if !own {
				who.change = "another"
			}
			m, err := a.message(who, "roles.put", access.Roles, p, nil)
			if err == nil {
				written, err = a.js.Publish(ctx, m.Subject, m.Header, m.Data, nil) // commit's own write is then refused
			}
			return p, err
		})
		if err != nil || got.Changed != own || got.Revision != written {
			t.Errorf("got %+v and %v, want changed: %t at revision %d", got, err, own, written)
		}
	}
}

// TestDeniedAfterAnAttempt revokes rights after a refused attempt. The caller may only hear
// "denied" if the attempt was certainly not done.
func TestDeniedAfterAnAttempt(t *testing.T) {
	c, ctx := newCluster(t, 0), t.Context()
	a := c.node("n2")
	c.add(a, "eve", access.RoleMember)
	ch := c.change(a.userDisable, control.UserRequest{Name: "eve"})
	stored, err := a.js.Next(ctx, streams.BucketStream(streams.BucketUsers), ch.Revision,
		streams.KeySubject(streams.BucketUsers, ">"))
	if err != nil || stored.Seq != ch.Revision {
		t.Fatalf("%+v, %v", stored, err)
	}
	why := control.Errorf(control.Denied, "not any more")
	with := func(id string) *nats.Msg {
		h := nats.Header{headerID: {id}}
		return streams.NewMsg(stored.Subject, h, stored.Data, &streams.Expect{Seq: ch.Revision - 1, Whole: true})
	}
	for what, tc := range map[string]struct {
		before attempt
		seq    uint64
		code   control.Code
	}{
		"nothing was tried":           {attempt{}, 0, control.Denied},
		"it was done":                 {attempt{with(stored.Header.Get(headerID)), ch.Revision - 1}, ch.Revision, ""},
		"another write took its turn": {attempt{with("other"), ch.Revision - 1}, 0, control.Denied},
		"nothing has come yet":        {attempt{with("other"), ch.Revision}, 0, control.Unknown},
	} {
		t.Run(what, func(t *testing.T) {
			seq, err := a.deniedAfterAttempt(ctx, access.Users, tc.before, why)
			var e *control.Error
			if errors.As(err, &e) != (tc.code != "") || e != nil && e.Code != tc.code || seq != tc.seq {
				t.Errorf("%d, %v, want %d and the code %q", seq, err, tc.seq, tc.code)
			}
		})
	}
	ctx, cancel := context.WithDeadline(ctx, time.Now())
	defer cancel()
	_, err = a.deniedAfterAttempt(ctx, access.Users, attempt{with("other"), ch.Revision - 1}, why)
	wantControl(t, err, control.Unknown) // the bucket cannot be read
}
