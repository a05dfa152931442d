package api

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/micro"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/users"
)

// signedRequest names its caller, as the import between the accounts does.
type signedRequest struct {
	micro.Request
	m   *nats.Msg
	key string
}

func (r signedRequest) Data() []byte  { return r.m.Data }
func (r signedRequest) Reply() string { return r.m.Reply }
func (r signedRequest) Headers() micro.Headers {
	return micro.Headers{requestInfo: {fmt.Sprintf(`{"acc":"BUS","kind":"Client","user":%q}`, r.key)}}
}

func (c *cluster) client(a *Server, key string) *control.Client {
	c.t.Helper()
	return c.observedClient(a, key, func() {})
}

// observedClient is like client, but calls beforeRequest before the server handles each request.
func (c *cluster) observedClient(a *Server, key string, beforeRequest func()) *control.Client {
	c.t.Helper()
	for _, e := range a.endpoints() {
		if _, err := c.js.NC.Subscribe(e.subject, func(m *nats.Msg) {
			beforeRequest()
			a.dispatch(c.t.Context(), signedRequest{m: m, key: key}, e.subject, e)
		}); err != nil {
			c.t.Fatal(err)
		}
	}
	return control.New(c.js.NC)
}

// TestApplyRefusesBeforeItWrites gives files to a dry run and to a real one. They must agree.
func TestApplyRefusesBeforeItWrites(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 0)
	if _, err := c.js.Publish(t.Context(), streams.KeySubject(streams.BucketUsers, "odd"), nil, []byte("?"),
		nil); err != nil {
		t.Fatal(err)
	}
	a, own := c.node("n1"), userKey(t)
	a.identities = users.NewIdentities(own, nil, a.users)
	a.status = func() health.Status {
		return health.Status{Buckets: []health.Bucket{{Name: streams.BucketRoles, MaxBytes: 500}}}
	}
	rosa := c.add(a, "rosa", "admin")
	client := c.client(a, rosa)
	keys := strings.NewReplacer("ROSA", rosa, "OWN", own, "K1", userKey(t), "K2", userKey(t))
	const admin, ann = "rosa: {nkey: ROSA, role: admin}", "ann: {nkey: K1, role: guest}"
	for _, tc := range []struct {
		file, refusal string
		prune         bool
	}{
		{file: "roles: {guest: {}}\nusers: {" + ann + "}\nrooms: {desk: {owner: ann, subjects: [d]}}"},
		{file: "users: {ann: {nkey: K1, role: guest, expires: 2999-01-01T10:00:00+02:00}}"},
		{file: "roles: {r: {}}\nusers: {bob: {nkey: K2, role: membr}}", refusal: "no role"},
		{file: "users: {bob: {nkey: K2, role: guest}, cy: {nkey: K2, role: guest}}", refusal: `to the user "bob"`},
		{file: "users: {ann: {nkey: ROSA, role: guest}}", refusal: `to the user "rosa"`},
		{file: "users: {bob: {nkey: OWN, role: guest}}", refusal: "belongs to a node"},
		{file: "users: {r0sa: {nkey: K2, role: guest}}", refusal: "looks like"},
		{file: "users: {odd: {nkey: K2, role: guest}}", refusal: "quarantined"},
		{file: "users: {rosa: {nkey: ROSA, role: guest}}", refusal: "last user"},
		{file: "users: {bob: {nkey: K2, role: admin}}", prune: true, refusal: "lock out"},
		{file: "rooms: {hall: {owner: bob, subjects: [h]}}", refusal: "no user"},
		{file: "rooms: {hall: {owner: ann, subjects: [h], members: {bob: member}}}", refusal: "no user"},
		{file: "users: {" + admin + "}\nrooms: {desk: {owner: ann, subjects: [d]}}", prune: true, refusal: "owns rooms"},
		{file: "users: {" + admin + "}\nrooms: {desk: {owner: rosa, subjects: [d], members: {ann: member}}}",
			prune: true, refusal: "member of the room"},
		{file: "users: {" + admin + ", " + ann + "}", prune: true, refusal: "1 user has the role"},
		{file: "roles: {a: {}, b: {}}", refusal: "would be full"},
		{file: "users: {ann: {nkey: K2, role: guest}, bob: {nkey: K1, role: guest}}"},
		{file: "users: {" + admin + "}", prune: true},
	} {
		f, err := control.ParseFile([]byte(keys.Replace(tc.file)))
		if err != nil {
			t.Fatal(err)
		}
		for _, dry := range []bool{true, false} {
			before, _ := a.users.Index().Revisions()
			err := client.ApplyFile(t.Context(), f, control.ApplyOptions{DryRun: dry, Prune: tc.prune}, func(control.Step) {})
			if (err == nil) != (tc.refusal == "") || err != nil && !strings.Contains(err.Error(), tc.refusal) {
				t.Errorf("%s, dry run %t: got %v, want %q", tc.file, dry, err, tc.refusal)
			}
			if after, _ := a.users.Index().Revisions(); (after == before) != (dry || tc.refusal != "") {
				t.Errorf("%s, dry run %t: revisions %v, then %v", tc.file, dry, before, after)
			}
		}
	}
}

// TestApplyShowsNoHalfChangedUser looks at a user between the requests of an apply, where a failure would leave the
// record. The user must be disabled, or be exactly as before or as in the file.
func TestApplyShowsNoHalfChangedUser(t *testing.T) {
	t.Parallel()
	const expires = ", expires: 2999-01-01T00:00:00Z"
	for name, tc := range map[string]struct {
		role, change string
		isCaller     bool // the user applies the file, so it must not be disabled
		staysEnabled bool
	}{
		"new key, lower role":  {role: "admin", change: "nkey: NEW, role: member"},
		"new key, higher role": {role: "member", change: "nkey: NEW, role: admin"},
		"new key that expires": {role: "member", change: "nkey: NEW, role: member" + expires},
		"role and expiry":      {role: "member", change: "nkey: OLD, role: admin" + expires},
		"only the role":        {role: "member", change: "nkey: OLD, role: admin", staysEnabled: true},
		"the caller": {role: "admin", change: "nkey: OLD, role: monitor" + expires, isCaller: true,
			staysEnabled: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, 0)
			a := c.node("n1")
			a.status = func() health.Status { return health.Status{} }
			caller, oldKey := c.add(a, "rosa", "admin"), c.add(a, "ann", tc.role)
			if tc.isCaller {
				caller = oldKey
			}
			text := strings.NewReplacer("OLD", oldKey, "NEW", userKey(t)).Replace("users: {ann: {" + tc.change + "}}")
			f, err := control.ParseFile([]byte(text))
			if err != nil {
				t.Fatal(err)
			}
			client := c.observedClient(a, caller, func() {
				u, _ := a.users.Index().UserRecord("ann")
				want := f.Users["ann"]
				unchanged := u.Key == oldKey && u.Role == tc.role && u.Expires.IsZero()
				changed := u.Key == want.Key && u.Role == want.Role && u.Expires.Equal(want.Expires)
				switch {
				case u.Disabled && tc.staysEnabled:
					t.Error("the user is disabled")
				case !u.Disabled && !unchanged && !changed && !tc.isCaller:
					t.Errorf("the user can log in as %+v", u.User)
				}
			})
			if err := client.ApplyFile(t.Context(), f, control.ApplyOptions{}, func(control.Step) {}); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestApplyReplacesAdministrator demotes boss and adds a successor, whose name sorts before or after "boss".
func TestApplyReplacesAdministrator(t *testing.T) {
	t.Parallel()
	for _, users := range []string{
		"boss: {nkey: BOSS, role: member}, abe: {nkey: K1, role: admin}",
		"boss: {nkey: BOSS, role: member}, zed: {nkey: K1, role: admin}",
		"boss: {nkey: K2, role: member}, abe: {nkey: K1, role: admin}, zed: {nkey: BOSS, role: member}",
	} {
		c := newCluster(t, 0)
		a := c.node("n1")
		a.status = func() health.Status { return health.Status{} }
		keys := strings.NewReplacer("BOSS", c.add(a, "boss", "admin"), "K1", userKey(t), "K2", userKey(t))
		f, err := control.ParseFile([]byte(keys.Replace("users: {" + users + "}")))
		if err != nil {
			t.Fatal(err)
		}
		if err := c.client(a, a.node).ApplyFile(t.Context(), f, control.ApplyOptions{}, func(control.Step) {}); err != nil {
			t.Errorf("%s: %v", users, err)
		}
	}
}

// TestInterruptedApplyWarnsOfDisabledUser cancels an apply during each call of a change that disables the user.
func TestInterruptedApplyWarnsOfDisabledUser(t *testing.T) {
	t.Parallel()
	for i, call := range []string{"disable", "rotate", "set role", "enable"} {
		t.Run(call, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, 0)
			a := c.node("n1")
			caller := c.add(a, "rosa", "admin")
			c.add(a, "ann", "member")
			var callsLeft atomic.Int64
			a.status = func() health.Status { // only the question for the caller's key follows before the changes
				callsLeft.Store(int64(i + 2))
				return health.Status{}
			}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			client := c.observedClient(a, caller, func() {
				if callsLeft.Add(-1) == 0 {
					cancel()
					<-t.Context().Done() // withhold the answer
				}
			})
			f := control.File{Users: map[string]control.FileUser{"ann": {Key: userKey(t), Role: "monitor"}}}
			err := client.ApplyFile(ctx, f, control.ApplyOptions{}, func(control.Step) {})
			if err == nil || !strings.Contains(err.Error(), "may stay disabled") {
				t.Errorf("the error does not warn of the disabled user: %v", err)
			}
		})
	}
}

// TestExportInPages exports more rooms than a page has, and more members than a message holds.
func TestExportInPages(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 0)
	a, key, revision := c.node("n1"), userKey(t), uint64(0)
	a.users = users.New(users.Config{}, a.log) // without watchers, which would drop what no bucket has
	client, x := c.client(a, a.node), a.users.Index()
	put := func(b access.Bucket, name, fields string, args ...any) {
		revision++
		x.Apply(access.Record{Bucket: b, Key: name, Revision: revision,
			Value: fmt.Appendf(nil, `{"schema":1,`+fields+`}`, args...)})
	}
	const rooms, members = control.MaxListPage + 1, 15_000
	for i := range rooms {
		put(access.Rooms, fmt.Sprint("r", i), `"name":"r%d","owner":"rosa","subjects":["s"]`, i)
	}
	for i := range members {
		name := fmt.Sprintf("u%0*d", access.MaxName-1, i)
		put(access.Users, name, `"name":%q,"nkey":%q,"role":"member"`, name, key)
		put(access.Members, "r0."+name, `"room":"r0","user":%q,"level":"observer"`, name)
	}
	f, err := client.Export(t.Context())
	if err != nil || len(f.Rooms) != rooms || len(f.Rooms["r0"].Members) != members {
		t.Errorf("%d rooms, %d members, %v", len(f.Rooms), len(f.Rooms["r0"].Members), err)
	}
}

func TestAnOutdatedFileUndoesNoResponseToALeak(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 0)
	a := c.node("n1")
	a.status = func() health.Status { return health.Status{} }
	client := c.client(a, c.add(a, "rosa", "admin"))
	leaked, present := c.add(a, "ann", "member"), userKey(t)
	apply := func(user string) error {
		f, err := control.ParseFile([]byte("users: {" + user + "}"))
		if err != nil {
			t.Fatal(err)
		}
		return client.ApplyFile(t.Context(), f, control.ApplyOptions{}, func(control.Step) {})
	}
	must := func(_ control.Change, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	must(client.RotateUser(t.Context(), "ann", present))
	for range streams.History(streams.BucketUsers) { // pushes the leaked key out of the record's history
		must(client.EnableUser(t.Context(), "ann"))
		must(client.DisableUser(t.Context(), "ann"))
	}
	for _, name := range []string{"ann", "bob"} {
		err := apply(name + ": {nkey: " + leaked + ", role: member}")
		if err == nil || !strings.Contains(err.Error(), "rotation") {
			t.Errorf("giving the leaked key to %s: %v", name, err)
		}
	}
	if deleted, err := client.DeletedUsers(t.Context()); err != nil || len(deleted) > 0 {
		t.Errorf("the deleted users are %q, %v", deleted, err)
	}

	for _, step := range []struct {
		more     string
		disabled bool
	}{
		{"", true}, {", disabled: null", true}, {", disabled: false", false}, {"", false},
		{", <<: {disabled: false}, disabled: true", true}, {", <<: {disabled: false}", false},
	} {
		err := apply("ann: {nkey: " + present + ", role: monitor" + step.more + "}")
		if u, _ := a.users.Index().UserRecord("ann"); err != nil || u.Disabled != step.disabled || u.Role != "monitor" {
			t.Errorf("after %q, the user is %+v, %v", step.more, u.User, err)
		}
	}

	must(client.RotateUser(t.Context(), "ann", leaked)) // the way back that the refusal names
	if err := apply("ann: {nkey: " + leaked + ", role: member}"); err != nil {
		t.Error(err)
	}
}
