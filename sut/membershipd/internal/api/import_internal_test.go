package api

import (
	"encoding/json"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// TestImportLosesARace: another user gets the key of the import's second user, after the import has decided.
func TestImportLosesARace(t *testing.T) {
	c := newCluster(t, 0)
	a := c.node("n1")
	ann := control.UserAddRequest{Name: "ann", Key: userKey(t), Role: "member"}
	bob := control.UserAddRequest{Name: "bob", Key: userKey(t), Role: "member"}
	msgs, done, err := a.planImport(self, []control.UserAddRequest{ann, bob, ann}, 0)
	if len(msgs) != 2 || done != 3 || err != nil {
		t.Fatalf("the plan has %d messages for %d users: %v", len(msgs), done, err)
	}
	winner := c.change(a.userAdd, control.UserAddRequest{Name: "eve", Key: bob.Key, Role: "member"})
	if _, err := c.js.PublishBatch(t.Context(), msgs); !streams.HasCode(err, streams.CodeWrongSequence) {
		t.Errorf("the batch was answered with %v", err)
	}
	info, err := c.js.StreamInfo(t.Context(), streams.BucketStream(streams.BucketUsers))
	if err != nil || info.State.LastSeq != winner.Revision {
		t.Errorf("the bucket ends at %d, want %d: %v", info.State.LastSeq, winner.Revision, err)
	}
}

func TestImportIntoABucketOfAnOlderRelease(t *testing.T) {
	c := &cluster{t: t, js: emptyServer(t)}
	for _, s := range streams.All() {
		conf := s.Config(1)
		conf.AllowAtomicPublish = false
		create(t, c.js, conf)
	}
	a := c.node("n1")
	body, err := json.Marshal(control.UserImportRequest{Users: []control.UserAddRequest{
		{Name: "ann", Key: userKey(t), Role: "member"}, {Name: "bob", Key: userKey(t), Role: "member"}}})
	if err != nil {
		t.Fatal(err)
	}
	resp, err := a.userImport(t.Context(), self, body)
	if got, _ := resp.(control.UserImportResponse); err != nil || got.Done != 2 || got.Added != 2 {
		t.Fatalf("got %+v: %v", resp, err)
	}
	if now, _ := a.users.Index().Revisions(); now[access.Users] != 2 {
		t.Errorf("the users are at revision %d", now[access.Users])
	}
}
