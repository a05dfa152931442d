package api

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// withoutTrail returns a node whose cluster has no audit stream.
func withoutTrail(t *testing.T) (*cluster, *Server) {
	t.Helper()
	c := newCluster(t, 0)
	if err := c.js.Exchange(t.Context(), nats.NewMsg("$JS.API.STREAM.DELETE."+streams.AuditStream),
		&struct{}{}); err != nil {
		t.Fatal(err)
	}
	return c, c.node("n1")
}

// TestChangesOutliveTheHistory changes records of all kinds more often than their history is long,
// without a trail. None is refused, and the trail then gets each once and in order.
func TestChangesOutliveTheHistory(t *testing.T) {
	t.Parallel()
	c, a := withoutTrail(t)
	imports := func(users ...control.UserAddRequest) {
		body, _ := json.Marshal(control.UserImportRequest{Users: users})
		if resp, err := a.userImport(t.Context(), self, body); err != nil ||
			resp.(control.UserImportResponse).Added != len(users) {
			t.Fatal(resp, err)
		}
	}
	c.add(a, "ann", "member")
	c.add(a, "bob", "member")
	var many []control.UserAddRequest // what carries bob's first record is on a later page
	for i := range auditPage {
		many = append(many, control.UserAddRequest{Name: fmt.Sprint("u", i), Key: userKey(t), Role: "member"})
	}
	imports(many...)
	for range 9 {
		c.change(a.rolePut, access.Role{Name: "guest"})
		c.change(a.roomCreate, control.RoomCreateRequest{Name: "desk", Owner: "ann", Subjects: []string{"desk"}})
		c.change(a.roomGrant, control.RoomGrantRequest{Room: "desk", User: "bob", Level: access.LevelMember})
		c.change(a.roomRevoke, control.RoomRevokeRequest{Room: "desk", User: "bob"})
		c.change(a.roomDelete, control.RoomRequest{Name: "desk"})
		c.change(a.roleDelete, control.RoleRequest{Name: "guest"})
		c.change(a.userRotate, control.UserRotateRequest{Name: "bob", Key: userKey(t)})
		c.change(a.userDisable, control.UserRequest{Name: "bob"})
		c.change(a.userDelete, control.UserRequest{Name: "bob"})
		imports(control.UserAddRequest{Name: "bob", Key: userKey(t), Role: "member"})
	}
	earlier := streams.AuditConfig(1)
	earlier.AllowAtomicPublish = false
	create(t, c.js, earlier)
	a.trail.Kick()
	const changes = 2 + auditPage + 9*10
	untilTrue(t, "the trail has all changes", func() bool { return made(t, c.js) >= changes })
	last := map[string]uint64{}
	for page := (control.AuditResponse{More: true}); page.More; {
		var err error
		if page, err = a.readTrail(t.Context(), control.AuditRequest{After: page.Next}); err != nil {
			t.Fatal(err)
		}
		for _, r := range page.Records {
			if r.What == "users.rotate" {
				last[r.Bucket]++ // the marker of the former key, which is not audited
			}
			if last[r.Bucket]++; r.Revision != last[r.Bucket] || r.Who != self.key || r.When.IsZero() {
				t.Fatalf("got %+v, want revision %d", r, last[r.Bucket])
			}
		}
	}
	if got := last[streams.BucketUsers]; got != 2+auditPage+9*5 {
		t.Errorf("%d revisions of users", got)
	}
}

func TestLastRoomIsForRevocations(t *testing.T) {
	t.Parallel()
	c, a := withoutTrail(t)
	c.add(a, "bob", "member")
	wordy := self
	wordy.key = strings.Repeat("k", maxCarriedBytes/2)
	var err error
	for i := 0; err == nil && i < 50; i++ {
		_, err = a.userRotate(t.Context(), wordy, fmt.Appendf(nil, `{"name":"bob","nkey":%q}`, userKey(t)))
	}
	wantControl(t, err, control.Unavailable)
	c.change(a.userDisable, control.UserRequest{Name: "bob"})
	c.change(a.userDelete, control.UserRequest{Name: "bob"})
}
