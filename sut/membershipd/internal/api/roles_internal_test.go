package api

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/users"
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
	if _, err := c.js.NC.Request("$JS.API.STREAM.DELETE."+roles, nil, servertest.WaitTimeout); err != nil {
		t.Fatal(err)
	}
	eve := control.UserAddRequest{Name: "eve", Key: userKey(t), Role: "clerk"}
	for body, do := range map[string]handler{
		string(mustEncode(t, eve)): a.userAdd,
		string(mustEncode(t, control.UserImportRequest{Users: []control.UserAddRequest{eve}})): a.userImport,
		`{"name":"bob","role":"clerk"}`: a.userSetRole,
	} {
		ctx, cancel := context.WithTimeout(t.Context(), quiet)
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
	a.health = func() health.Snapshot {
		return health.Snapshot{At: time.Now(), Facts: health.Facts{Internal: true}, Judgement: health.Judgement{
			Quorum: health.Quorum{Have: 3, Need: 2}, Peers: []health.Peer{{Name: "has", Current: true}, {Name: "lacks"}}}}
	}
	ctx, cancel := context.WithCancel(t.Context())
	var peers sync.WaitGroup
	defer peers.Wait()
	defer cancel()
	for node, roles := range map[string]uint64{"has": clerk.Revision, "lacks": clerk.Revision - 1} {
		peers.Go(func() { // each has all users
			for await.Sleep(ctx, 5*time.Millisecond) {
				applied, _ := a.users.Index().Revisions()
				applied[access.Roles] = roles
				_ = c.js.NC.Publish("unibus.internal.applied", // a loss shows below
					fmt.Appendf(nil, `{"node":%q,"applied":%s}`, node, mustEncode(t, applied)))
			}
		})
		untilTrue(t, node+" is heard", func() bool {
			heard, _, _, _ := a.users.Behind(map[string]bool{node: true}, access.Revisions{access.Roles: roles})
			return len(heard) > 0
		})
	}
	added := c.change(a.userAdd, control.UserAddRequest{Name: "ann", Key: userKey(t), Role: "clerk"})
	resp, err := a.userImport(t.Context(), self, mustEncode(t, control.UserImportRequest{
		Users: []control.UserAddRequest{{Name: "bob", Key: userKey(t), Role: "clerk"}}}))
	imported, _ := resp.(control.UserImportResponse)
	for _, nodes := range [][]string{added.Applied, imported.Applied} {
		if !slices.Contains(nodes, "has") || slices.Contains(nodes, "lacks") {
			t.Errorf("the user counts as applied on %v (%v)", nodes, err)
		}
	}
}

func TestNewGrantsWaitForTheLastOldNode(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 0)
	a := c.node("n1")
	alone := a.health
	a.health = func() health.Snapshot {
		s := alone()
		s.Peers = []health.Peer{{Name: "n2"}}
		return s
	}
	untilTrue(t, "n1 hears the old release", func() bool {
		err := c.js.NC.Publish("unibus.internal.applied", []byte(`{"node":"n2"}`))
		return err == nil && a.users.LacksApplicationGrants("n2")
	})
	c.change(a.rolePut, access.Role{Name: "app", Respond: true})
	for _, grant := range []string{`"list_streams":true`, `"discover":true`, `"services":["s"]`,
		`"object_stores":[{"name":"o","access":"read"}]`, `"buckets":[{"name":"b","access":"manage"}]`,
		`"streams":[{"name":"S","access":"manage"}]`, `"streams":[{"name":"S","access":"read"}],"consumers":["S/c"]`} {
		_, err := a.rolePut(t.Context(), self, []byte(`{"name":"app",`+grant+`}`))
		wantControl(t, err, control.Conflict)
	}
	c.node("n2")
	untilTrue(t, "n1 hears the new release", func() bool { return !a.users.LacksApplicationGrants("n2") })
	c.change(a.rolePut, access.Role{Name: "app", ListStreams: true})
}
