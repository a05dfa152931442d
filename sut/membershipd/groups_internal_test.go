package membershipd

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/sso"
	"github.com/unibus/unibus/sut/membershipd/users"
)

// testGroups logs people in whose users follow their groups at the issuer.
func (c *inProcess) testGroups(t *testing.T, admin *control.Client) {
	d := c.nodes[1]
	d.cfg.OIDCRoles = []string{"ops:monitor", "traders:member"}
	logInAt := func(d *Daemon, name string, groups ...string) error {
		key, err := sso.Key(name)
		if err != nil {
			t.Fatal(err)
		}
		return d.followGroups(t.Context(), sso.Person{Name: name, Key: key, Groups: groups})
	}
	logIn := func(name string, groups ...string) error { return logInAt(d, name, groups...) }
	wantRole := func(user, role string) {
		t.Helper()
		u, err := admin.User(t.Context(), user)
		if err != nil || u.Role != role {
			t.Errorf("%s has the role %q, want %q; %v", user, u.Role, role, err)
		}
	}
	const name, user = "Grace.H@example.com", "grace-h-example-com"
	if err := logIn(name, "cooks"); err == nil {
		t.Error("a person without a known group gets in")
	}
	untilTrue(t, "the first login", func() bool { return logIn(name, "cooks", "traders") == nil })
	wantRole(user, access.RoleMember)
	untilTrue(t, "a login with another group", func() bool { return logIn(name, "traders", "ops") == nil })
	wantRole(user, access.RoleMonitor)
	if err := logIn(name); err == nil {
		t.Error("a person who left all groups gets in")
	}
	if _, err := admin.DeleteUser(t.Context(), user); err != nil {
		t.Fatal(err)
	}
	untilTrue(t, "the node knows of the deletion", func() bool { return d.users.Index().Deleted(access.Users, user) > 0 })
	if err := logIn(name, "ops"); err == nil {
		t.Error("a deleted user is back")
	}
	behind := &Daemon{cfg: d.cfg, users: users.New(users.Config{}, d.log)}
	behind.running.Store(d.running.Load())
	if err := logInAt(behind, name, "ops"); err == nil || !strings.Contains(err.Error(), "was deleted") {
		t.Errorf("a deleted user logs in at a node that has not read the deletion: %v", err)
	}

	key, err := sso.Key("heidi@example.com")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := admin.AddUser(t.Context(), control.UserAddRequest{Name: "heidi", Key: key, Role: "member"}); err != nil {
		t.Fatal(err)
	}
	untilTrue(t, "the node knows the user", func() bool { _, ok := d.users.Index().Holder(key); return ok })
	if err := logIn("heidi@example.com", "ops"); err != nil {
		t.Errorf("a user that an administrator has added: %v", err)
	}
	wantRole("heidi", access.RoleMember)
}

func TestRoleOfGroups(t *testing.T) {
	roles := groupRoles{"/ops/night:monitor", "acme:bots:service", "staff:member"}
	if err := roles.check(); err != nil {
		t.Fatal(err)
	}
	for group, want := range map[string]string{
		"staff": "member", "/staff": "member", "/ops/night": "monitor", "acme:bots": "service",
		"/guests/staff": "", "/staff/former": "", "night": "", "acme": "", "former staff": "",
	} {
		if got := roles.of(sso.Person{Groups: []string{group}}); got != want {
			t.Errorf("%s has the role %q, want %q", group, got, want)
		}
	}
}

func TestEveryPersonHasAUserName(t *testing.T) {
	long, seen := strings.Repeat("a.", 40), map[string]bool{}
	for _, at := range []string{long + "x@example.com", long + "y@example.com", "jörg.ö@example.com", "李", "王"} {
		name := userName(at)
		if err := access.CheckName("user", name); err != nil || seen[name] || name != userName(strings.ToUpper(at)) {
			t.Errorf("%s is called %s: %v", at, name, err)
		}
		seen[name] = true
	}
}
