//go:build long

package membershipd

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/signon"
	"github.com/unibus/unibus/sut/membershipd/internal/users"
	"github.com/unibus/unibus/sut/membershipd/sso"
)

// testGroups logs people in whose users follow their groups at the issuer.
func (c *inProcess) testGroups(t *testing.T, admin *control.Client) {
	d := c.nodes[1]
	service := d.access.signOn
	service.Roles = []string{"ops:monitor", "traders:member"}
	logInAt := func(at signon.Service, name string, groups ...string) error {
		key, err := sso.Key(name)
		if err != nil {
			t.Fatal(err)
		}
		return at.FollowGroups(t.Context(), sso.Person{Name: name, Key: key, Groups: groups})
	}
	logIn := func(name string, groups ...string) error { return logInAt(service, name, groups...) }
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
	untilTrue(t, "the node knows of the deletion", func() bool {
		return service.Users.Index().Deleted(access.Users, user) > 0
	})
	if err := logIn(name, "ops"); err == nil {
		t.Error("a deleted user is back")
	}
	behind := service
	behind.Users = users.New(users.Config{}, d.log)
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
	untilTrue(t, "the node knows the user", func() bool { _, ok := d.access.users.Index().Holder(key); return ok })
	if err := logIn("heidi@example.com", "ops"); err != nil {
		t.Errorf("a user that an administrator has added: %v", err)
	}
	wantRole("heidi", access.RoleMember)
}
