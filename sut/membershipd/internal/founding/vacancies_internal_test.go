package founding

import (
	"strconv"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/membershipd/health"
)

func TestOnlyAJoinRestoresTheSize(t *testing.T) {
	type look struct{ second, members, size int }
	for name, tc := range map[string]struct {
		looks []look
		want  int
	}{
		"the fourth of five joins":       {[]look{{0, 3, 5}, {1, 4, 4}}, 5},
		"two more of seven join":         {[]look{{0, 4, 7}, {1, 5, 5}, {2, 6, 6}}, 7},
		"the last joins":                 {[]look{{0, 2, 3}, {1, 3, 3}}, 0},
		"a first start without the flag": {[]look{{0, 1, 3}, {1, 2, 2}}, 0},
		"a node is removed before":       {[]look{{0, 4, 5}, {1, 3, 3}}, 0},
		"a node is removed afterwards":   {[]look{{0, 3, 5}, {1, 5, 5}, {2, 4, 4}}, 0},
		"this node was away":             {[]look{{0, 3, 5}, {60, 4, 4}}, 0},
	} {
		var v SizeTracker
		var got int
		for _, l := range tc.looks {
			meta := health.Group{Exists: true, Size: l.size, MemberAge: map[string]time.Duration{}}
			for i := range l.members - 1 {
				meta.MemberAge[strconv.Itoa(i)] = 0
			}
			got = v.lostSize(meta, time.Unix(int64(l.second), 0))
		}
		if got != tc.want {
			t.Errorf("%s: got %d, want %d", name, got, tc.want)
		}
	}
}
