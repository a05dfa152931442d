package api

import (
	"context"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/streams"
	"github.com/unibus/unibus/sut/membershipd/users"
)

// A node that cannot ask for the roles may have missed that one was deleted.
func TestAStoredRoleIsGivenOnlyIfItsBucketAnswers(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 0)
	a := c.node("n1")
	c.change(a.rolePut, map[string]string{"name": "clerk"})
	c.add(a, "ann", "admin")
	c.add(a, "bob", "admin")
	roles := streams.BucketStream(users.BucketNames[access.Roles])
	if _, err := c.js.NC.Request("$JS.API.STREAM.DELETE."+roles, nil, time.Minute); err != nil {
		t.Fatal(err)
	}
	eve := control.UserAddRequest{Name: "eve", Key: userKey(t), Role: "clerk"}
	for body, do := range map[string]handler{
		string(mustEncode(t, eve)): a.userAdd,
		string(mustEncode(t, control.UserImportRequest{Users: []control.UserAddRequest{eve}})): a.userImport,
		`{"name":"bob","role":"clerk"}`: a.userSetRole,
	} {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		_, err := do(ctx, self, []byte(body))
		cancel()
		wantControl(t, err, control.Unavailable)
	}
	c.add(a, "eve", "admin")
}

func TestAUserIsAppliedWithItsRole(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 0)
	a := c.node("n1")
	clerk := c.change(a.rolePut, map[string]string{"name": "clerk"})
	c.change(a.rolePut, map[string]string{"name": "other"})
	if builtIn, got := a.revisionOfRoles("admin"), a.revisionOfRoles("clerk", "admin"); builtIn != 0 ||
		got != clerk.Revision {
		t.Errorf("the revisions are %d and %d, want 0 and %d", builtIn, got, clerk.Revision)
	}
}
