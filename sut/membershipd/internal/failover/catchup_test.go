package failover

import (
	"testing"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

func TestStalledCatchupIsRepeatedOnce(t *testing.T) {
	s := seam.RaftStatus{Leader: "b", Members: []string{"a", "b", "c"}, LastIndex: 7,
		CatchupStalledFor: 500 * time.Millisecond}
	for name, c := range map[string]struct {
		repeated catchupRetries
		hears    peerView
		want     bool
	}{
		"a member is lost":          {catchupRetries{}, peerView{"b": {}}, true},
		"all are up":                {catchupRetries{}, peerView{"b": {}, "c": {}}, false},
		"a distant leader":          {catchupRetries{}, peerView{"b": {rtt: 150 * time.Millisecond}}, false},
		"repeated at this index":    {catchupRetries{"S": 7}, peerView{"b": {}}, false},
		"repeated at another index": {catchupRetries{"S": 8}, peerView{"b": {}}, true},
	} {
		if got := c.repeated.due("S", "a", s, c.hears); got != c.want {
			t.Errorf("%s: due is %t", name, got)
		}
	}
}
