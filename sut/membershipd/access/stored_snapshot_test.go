package access_test

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/access"
)

// TestCopiesOfTheFirstRelease opens a node's copy on disk, with the same records once in the journal
// and once in the snapshot.
func TestCopiesOfTheFirstRelease(t *testing.T) {
	for _, form := range []string{"journal", "snapshot"} {
		t.Run(form, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "access")
			if err := os.CopyFS(dir, os.DirFS(filepath.Join("testdata", "5da7d72", form))); err != nil {
				t.Fatal(err)
			}
			x, err := access.NewStore(dir).Load()
			if err != nil {
				t.Fatal(err)
			}
			checkFirstRecords(t, x)
			checkFirstRights(t, x)
		})
	}
}

func checkFirstRecords(t *testing.T, x *access.Index) {
	if got, _ := x.Revisions(); got != (access.Revisions{8, 3, 1, 3}) || x.Stats().Users != 7 {
		t.Errorf("revisions %v, %+v", got, x.Stats())
	}
	if q := x.Quarantined(); len(q) != 1 || q[0].Key != "legacy" { // its grant on the stream "_"
		t.Errorf("quarantined: %+v", q)
	}
	trader := access.Role{Schema: 1, Name: "trader", Description: "trades", Publish: []string{"orders.>"},
		Subscribe: []string{"prices.>"}, Deny: []string{"orders.admin"},
		Streams: []access.StreamGrant{{Name: "ORDERS", Access: "consume"}},
		Buckets: []access.BucketGrant{{Name: "limits", Access: "read"}}}
	if got, _ := x.Role("trader"); !reflect.DeepEqual(got.Role, trader) {
		t.Errorf("the role: %+v", got)
	}
	if got, _ := x.Room("desk"); got.Description != "the desk" || got.Created.IsZero() ||
		!maps.Equal(got.Members, map[string]string{"alice": "owner", "bob": "observer"}) {
		t.Errorf("the room: %+v", got)
	}
}

func checkFirstRights(t *testing.T, x *access.Index) {
	for _, c := range []struct {
		user, subject      string
		publish, subscribe bool
	}{
		{"rosa", "anything", true, true}, {"alice", "orders.1", true, false}, {"alice", "orders.admin", false, false},
		{"alice", "prices.1", false, true}, {"alice", "desk.1", true, true}, {"bob", "desk.1", false, true},
		{"carol", "desk.1", false, false}, {"pia", "plant.1", true, false}, {"lena", "legacy.1", true, false},
		{"lena", "$JS.ACK._.account.ORDERS.worker.1", false, false},
	} {
		u, _ := x.User(c.user)
		l := login(t, x, u.Key)
		if p := l.Permissions; l.Site || p.MayPublish(c.subject) != c.publish || p.MaySubscribe(c.subject) != c.subscribe {
			t.Errorf("want %+v, got %+v", c, l)
		}
	}
	dave, _ := x.User("dave")
	if _, err := x.Login(dave.Key); !errors.Is(err, access.ErrDisabled) {
		t.Errorf("a disabled user: %v", err)
	}
}
