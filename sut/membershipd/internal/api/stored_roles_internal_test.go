package api

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

var plantRole = access.Role{Schema: access.Schema, Name: access.RoleSite, Publish: []string{"plant.>"}}

func loginAt(t *testing.T, a *Server, key string) access.Login {
	t.Helper()
	l, err := a.users.Index().Login(key)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// storeRole writes a record past the API's checks, like an earlier release.
func (c *cluster) storeRole(a *Server, r access.Role) {
	c.t.Helper()
	seq, err := c.js.Publish(c.t.Context(), streams.KeySubject(streams.BucketRoles, r.Name), nil, mustEncode(c.t, r), nil)
	if err != nil {
		c.t.Fatal(err)
	}
	untilTrue(c.t, "the role is applied", func() bool {
		now, _ := a.users.Index().Revisions()
		return now[access.Roles] >= seq
	})
}

func TestStoredRoleCalledSite(t *testing.T) {
	c := newCluster(t, 0)
	a := c.node("n1")
	c.refused(a.roleDelete, control.RoleRequest{Name: access.RoleSite}, control.Invalid)
	c.change(a.rolePut, control.RolePutRequest{Role: plantRole})
	if r, _ := a.users.Index().Role(access.RoleSite); r.Builtin || len(r.Publish) != 1 {
		t.Errorf("the stored role: %+v", r)
	}
	if l := loginAt(t, a, c.add(a, "pia", access.RoleSite)); l.Site || !l.Permissions.MayPublish("plant.1") {
		t.Errorf("a user of the stored role: %+v", l)
	}
	c.refused(a.roleDelete, control.RoleRequest{Name: access.RoleSite}, control.Conflict)
	c.change(a.userDelete, control.UserRequest{Name: "pia"})
	for _, changed := range []bool{true, false} {
		if ch := c.change(a.roleDelete, control.RoleRequest{Name: access.RoleSite}); ch.Changed != changed {
			t.Errorf("delete: %+v, want changed=%t", ch, changed)
		}
	}
	east := c.add(a, "east", access.RoleSite)
	c.refused(a.rolePut, control.RolePutRequest{Role: plantRole}, control.Conflict)
	if l := loginAt(t, a, east); !l.Site || l.Permissions.MayPublish("plant.1") {
		t.Errorf("a user of the built-in role: %+v", l)
	}
	broken := plantRole
	broken.Schema++
	c.storeRole(a, broken)
	for _, n := range []*Server{a, c.nodeIn("n2", c.saveCopy(a))} {
		if l, err := n.users.Index().Login(east); err == nil {
			t.Errorf("%s: the built-in role stands in for a quarantined record: %+v", n.node, l)
		}
	}
}

var underscoreRole = access.Role{Schema: access.Schema, Name: "old", Publish: []string{"plant.>"},
	Streams: []access.StreamGrant{{Name: "_", Access: access.StreamRead}, {Name: "ORDERS", Access: access.StreamRead}},
	Buckets: []access.BucketGrant{{Name: "_", Access: access.BucketWrite}}}

func TestRoleLosesOnlyItsGrantOnUnderscore(t *testing.T) {
	c := newCluster(t, 0)
	a := c.node("n1")
	c.refused(a.rolePut, control.RolePutRequest{Role: underscoreRole}, control.Invalid)
	c.storeRole(a, underscoreRole)
	key := c.add(a, "olga", "old")
	for _, n := range []*Server{a, c.nodeIn("n2", c.saveCopy(a))} {
		p := loginAt(t, n, key).Permissions
		for subject, want := range map[string]bool{"plant.1": true, "$JS.ACK.ORDERS.c.1": true, "$KV._.a": true,
			"$JS.ACK._.account.SECRET.c.1": false, "$JS.API.STREAM.INFO._": false} {
			if p.MayPublish(subject) != want {
				t.Errorf("%s: may publish to %s: want %t", n.node, subject, want)
			}
		}
		if q := n.users.Index().Quarantined(); len(q) != 1 || !strings.Contains(q[0].Why, `stream "_"`) {
			t.Errorf("%s tells %+v", n.node, q)
		}
	}
	shown, _ := a.users.Index().Role("old")
	c.change(a.rolePut, control.RolePutRequest{Role: shown.Role})
	untilTrue(t, "the notice ends", func() bool { return len(a.users.Index().Quarantined()) == 0 })
}

// Release a09a63c quarantined both kinds of roles, so its copy on disk lacks their values.
func TestRolesQuarantinedOnDiskAreReadAgain(t *testing.T) {
	c := newCluster(t, 0)
	a := c.node("n1")
	c.storeRole(a, plantRole)
	c.storeRole(a, underscoreRole)
	keys := []string{c.add(a, "pia", access.RoleSite), c.add(a, "olga", "old")}
	dir := c.saveCopy(a)
	path := filepath.Join(dir, "snapshot")
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	text, _, _ = bytes.Cut(text, []byte("sha256 "))
	text = regexp.MustCompile(`(?m)^(roles \d+ \w+) .*$`).ReplaceAll(text, []byte(`quarantined $1 "not valid"`))
	putFile(t, path, fmt.Sprintf("%ssha256 %x\n", text, sha256.Sum256(text)))
	if x, err := access.NewStore(dir).Load(); err != nil || len(x.UnreadRoles()) != 2 {
		t.Fatalf("the copy does not have two quarantined roles: %v\n%s", err, text)
	}
	upgraded := c.nodeIn("n2", dir)
	for _, key := range keys {
		if l := loginAt(t, upgraded, key); l.Site || !l.Permissions.MayPublish("plant.1") {
			t.Errorf("after the upgrade: %+v", l)
		}
	}
}

func TestSeedFileOfTheFirstRelease(t *testing.T) {
	text, err := os.ReadFile("testdata/5da7d72/seed.json")
	if err != nil {
		t.Fatal(err)
	}
	f, err := parseSeedFile(text)
	want := control.UserAddRequest{Name: "rosa", Role: access.RoleAdmin,
		Key: "UBUSCCZGPJNK6WESG63XMEQGEHOIFJFJXIANUN4VRDXOTBWIDM3ZDBVK"}
	if err != nil || f.check() != nil || len(f.Users) != 1 || f.Users[0] != want {
		t.Errorf("%+v, %v", f, err)
	}
}

func TestAdminNamesItsLimits(t *testing.T) {
	c := newCluster(t, 0)
	a := c.node("n1")
	want := access.Limits{Connections: 10_000, Subscriptions: 1_000_000, Pending: 64 << 20}
	if r, _ := a.users.Index().Role(access.RoleAdmin); r.Limits != want {
		t.Errorf("it shows %+v, want %+v", r.Limits, want)
	}
	node := access.Limits{Pending: 256 << 20}
	if l := loginAt(t, a, c.add(a, "pia", access.RoleAdmin)).RoleLimits.Within(node); l.Pending != node.Pending {
		t.Errorf("on a node with %+v, an administrator gets %+v", node, l)
	}
}
