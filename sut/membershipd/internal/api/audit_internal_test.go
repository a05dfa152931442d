package api

import (
	"slices"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// TestAuditList reads the trail as people ask for it.
func TestAuditList(t *testing.T) {
	c := newCluster(t, 0)
	a := c.node("n1")
	member := c.add(a, "alice", access.RoleMember)
	c.add(a, "bob", access.RoleMember)
	c.change(a.roomCreate, control.RoomCreateRequest{Name: "desk", Owner: "bob", Subjects: []string{"desk.>"}})
	c.change(a.roomGrant, control.RoomGrantRequest{Room: "desk", User: "alice", Level: access.LevelMember})
	read := func(req control.AuditRequest) (what []string, resp control.AuditResponse) {
		t.Helper()
		answer, err := a.auditList(t.Context(), self, mustEncode(t, req))
		if err != nil {
			t.Fatal(err)
		}
		resp = answer.(control.AuditResponse)
		for _, r := range resp.Records {
			what = append(what, r.What+" "+r.Name)
		}
		return what, resp
	}
	untilTrue(t, "all changes are in the trail", func() bool {
		all, _ := read(control.AuditRequest{})
		return len(all) == 4
	})
	all, page := read(control.AuditRequest{})
	slices.Sort(all)
	if want := []string{"rooms.create desk", "rooms.grant desk.alice", "users.add alice", "users.add bob"}; !slices.Equal(
		all, want) || page.Next != 4 || page.More {
		t.Errorf("the trail: %v, %+v", all, page)
	}
	if hers, _ := read(control.AuditRequest{User: "alice"}); len(hers) != 2 || slices.Contains(hers, "users.add bob") {
		t.Errorf("of alice: %v", hers)
	}
	if rest, _ := read(control.AuditRequest{After: 3}); len(rest) != 1 {
		t.Errorf("after the third: %v", rest)
	}
	if rest, _ := read(control.AuditRequest{Since: time.Now().Add(time.Minute)}); len(rest) != 0 {
		t.Errorf("since a minute from now: %v", rest)
	}
	if rest, _ := read(control.AuditRequest{Since: time.Now().Add(-time.Hour)}); len(rest) != 4 {
		t.Errorf("since an hour ago: %v", rest)
	}
	for _, e := range a.endpoints() {
		if e.subject == control.SubjectAudit {
			_, err := a.reauthorize(caller{key: member, need: e.need})
			wantControl(t, err, control.Denied)
		}
	}
	if concerns(control.AuditRecord{Bucket: streams.BucketMembers, Name: "desk.malice"}, "alice") {
		t.Error("a change of malice concerns alice")
	}
}
