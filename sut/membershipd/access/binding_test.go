package access_test

import (
	"bytes"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/sso"
)

func TestBinding(t *testing.T) {
	key, err := sso.Key("alice@example.com")
	if err != nil {
		t.Fatal(err)
	}
	account := access.Binding{Issuer: "https://login.example.com", Subject: "17"}
	stored := record(t, access.Users, access.BindingKey("alice"), 2,
		access.BindingRecord{Schema: access.Schema, User: "alice", SSO: account})
	x := access.NewIndex()
	want := func(when string, b access.StoredBinding) (loaded *access.Index) {
		t.Helper()
		var snapshot bytes.Buffer
		if err := x.WriteSnapshot(&snapshot, access.Header{}); err != nil {
			t.Fatal(err)
		}
		loaded, _, err := access.ReadSnapshot(&snapshot)
		if err != nil {
			t.Fatal(err)
		}
		for _, index := range []*access.Index{x, loaded} {
			if u, _ := index.User("alice"); u.SSO != b {
				t.Errorf("%s: got %+v, want %+v", when, u.SSO, b)
			}
		}
		return loaded
	}
	// A release without bindings takes the record for a deletion.
	x.Apply(userRecord(t, 1, "alice", key, "member"), access.Record{Bucket: access.Users, Key: stored.Key, Revision: 2})
	want("without its value", access.StoredBinding{Revision: 2, Unknown: true})
	if deleted := x.DeletedKeys(access.Users); len(deleted) > 0 {
		t.Errorf("deleted users: %v", deleted)
	}
	older := stored
	older.Revision = 1
	x.ReadBinding(older)
	want("after an outdated answer", access.StoredBinding{Revision: 2, Unknown: true})
	x.ReadBinding(stored)
	want("read", access.StoredBinding{Binding: account, Revision: 2})

	x.Apply(record(t, access.Users, "alice", 4, access.User{Schema: access.Schema, Name: "alice", Key: key,
		Role: "member", Generation: 3}))
	want("the next user of that name", access.StoredBinding{Revision: 2})
	x.Apply(access.Record{Bucket: access.Users, Key: stored.Key, Revision: 5, Value: []byte("junk")})
	x = want("quarantined", access.StoredBinding{Revision: 5, Unknown: true})
	// After a rollback, the snapshot also has valid bindings in quarantine.
	x.ReadBinding(record(t, access.Users, stored.Key, 5,
		access.BindingRecord{Schema: access.Schema, User: "alice", UserGeneration: 3, SSO: account}))
	want("read after a restart", access.StoredBinding{Binding: account, Revision: 5})
}
