package backup

import (
	"maps"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/membershipd/access"
	"github.com/unibus/unibus/sut/membershipd/control"
)

func fileMember(key string) control.FileUser { return control.FileUser{Key: key, Role: "member"} }

func TestMergeAddsOnlyWhatTheClusterNeverHad(t *testing.T) {
	everybody := map[string]string{"lost": "member", "gone": "owner", "again": "member"}
	m := accessMerge{
		saved: control.File{
			Users: map[string]control.FileUser{"gone": fileMember("G"), "again": fileMember("old"), "lost": fileMember("L")},
			Rooms: map[string]control.FileRoom{
				"desk":  {Owner: "gone", Members: everybody},
				"wider": {Owner: "gone", Subjects: []string{"a"}, Members: everybody},
				"attic": {Owner: "gone"},
				"lobby": {Owner: "lost", Members: map[string]string{"again": "member"}},
			}},
		have: control.File{
			Users: map[string]control.FileUser{"again": fileMember("new"), "keeper": fileMember("K")},
			Rooms: map[string]control.FileRoom{"desk": {Owner: "keeper"}, "wider": {Owner: "keeper", Subjects: []string{">"}}},
		},
		deleted: deletions{users: map[string]bool{"gone": true}},
	}
	m.addRecords(nil)
	if names := slices.Sorted(maps.Keys(m.records.Users)); !slices.Equal(names, []string{"lost"}) {
		t.Errorf("the added users are %q", names)
	}
	if names := slices.Sorted(maps.Keys(m.records.Rooms)); !slices.Equal(names, []string{"lobby"}) {
		t.Errorf("the added rooms are %q", names)
	}
	if want := []grant{{"desk", "lost", "member"}, {"lobby", "again", "member"}}; !slices.Equal(m.grants, want) {
		t.Errorf("the grants are %v, want %v", m.grants, want)
	}
}

func TestRerunGrantsWhatAnInterruptedRestoreLeft(t *testing.T) {
	b := &File{Path: filepath.Join(t.TempDir(), "monday.tar"), Created: time.Unix(1, 0)}
	want := []grant{{"desk", "bob", "member"}}
	writePendingGrants(b, want)
	m := accessMerge{have: control.File{Users: map[string]control.FileUser{"bob": fileMember("B")},
		Rooms: map[string]control.FileRoom{"desk": {Owner: "rosa"}}}}
	if m.addRecords(readPendingGrants(b)); !slices.Equal(m.grants, want) {
		t.Errorf("the grants are %v, want %v", m.grants, want)
	}
	if got := readPendingGrants(&File{Path: b.Path, Created: time.Unix(2, 0)}); got != nil {
		t.Errorf("another backup at the same path continues with %v", got)
	}
}

func TestUndelete(t *testing.T) {
	bound, other := access.Binding{Issuer: "https://a.example"}, access.Binding{Issuer: "https://b.example"}
	same := access.User{Key: "K", Role: "member"}
	expiring := access.User{Key: "K", Role: "member", Expires: time.Now()}
	for name, c := range map[string]struct {
		savedSSO access.Binding
		former   control.User
		disabled bool
	}{
		"unchanged":   {former: control.User{User: same}},
		"first login": {former: control.User{User: same, SSO: bound}},
		"rebound":     {bound, control.User{User: same, SSO: other}, true},
		"unbound":     {bound, control.User{User: same}, true},
		"expiry":      {former: control.User{User: expiring}, disabled: true},
		"unknown":     {disabled: true},
	} {
		got, _ := undelete(control.FileUser{Key: "K", Role: "member", SSO: c.savedSSO}, c.former)
		if got.Disabled != c.disabled || got.Key != "K" || got.SSO != c.former.SSO {
			t.Errorf("%s: the user comes back as %+v", name, got)
		}
	}
}
