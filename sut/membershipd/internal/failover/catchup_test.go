package failover

import (
	"testing"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

func TestStalledCatchupIsRepeatedOnce(t *testing.T) {
	s := seam.RaftStatus{Leader: "b", Members: []string{"a", "b", "c"}, LastIndex: 7,
		CatchupStalled: 500 * time.Millisecond}
	for name, c := range map[string]struct {
		repeated catchups
		hears    view
		want     bool
	}{
		"a member is lost":          {catchups{}, view{"b": {}}, true},
		"all are up":                {catchups{}, view{"b": {}, "c": {}}, false},
		"a distant leader":          {catchups{}, view{"b": {rtt: 150 * time.Millisecond}}, false},
		"repeated at this index":    {catchups{"S": 7}, view{"b": {}}, false},
		"repeated at another index": {catchups{"S": 8}, view{"b": {}}, true},
	} {
		if got := c.repeated.due("S", "a", s, c.hears); got != c.want {
			t.Errorf("%s: due is %t", name, got)
		}
	}
}
