package backup

import (
	"maps"
	"slices"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/control"
)

// TestMergeAccess: a backup brings back who is missing, and nobody who was deleted.
func TestMergeAccess(t *testing.T) {
	user := func(key string) control.FileUser { return control.FileUser{Key: key, Role: "member"} }
	saved := control.File{
		Users: map[string]control.FileUser{"gone": user("G"), "again": user("old"), "lost": user("L")},
		Rooms: map[string]control.FileRoom{
			"desk":  {Owner: "gone", Members: map[string]string{"lost": "member", "gone": "owner"}},
			"attic": {Owner: "gone"},
			"lobby": {Owner: "lost", Members: map[string]string{"again": "member"}},
		}}
	have := control.File{
		Users: map[string]control.FileUser{"again": user("new"), "keeper": user("K")},
		Rooms: map[string]control.FileRoom{"desk": {Owner: "keeper"}},
	}
	got := mergeAccess(saved, have, map[string]bool{"gone": true})
	if names := slices.Sorted(maps.Keys(got.Users)); !slices.Equal(names, []string{"lost"}) {
		t.Errorf("the restored users are %q", names)
	}
	desk, lobby := got.Rooms["desk"], got.Rooms["lobby"]
	if _, exists := got.Rooms["attic"]; exists || desk.Owner != "keeper" || len(desk.Members) != 1 ||
		lobby.Owner != "lost" || len(lobby.Members) != 1 {
		t.Errorf("the restored rooms are %+v", got.Rooms)
	}
	if len(saved.Rooms["desk"].Members) != 2 {
		t.Error("the backup was changed")
	}
}
