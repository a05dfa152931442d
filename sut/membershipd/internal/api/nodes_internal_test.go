package api

import (
	"strings"
	"testing"
	"time"

	"github.com/unibus/unibus/sut/membershipd/health"
)

func TestRemovalNeedsAQuorumOfTheRest(t *testing.T) {
	var s health.Snapshot
	s.Facts.Node, s.Facts.Meta.MemberAge = "n1", map[string]time.Duration{"n2": 0, "n3": 0, "n4": 0, "n5": 0}
	s.Quorum.Have, s.Quorum.Need = 3, 3
	s.Peers = []health.Peer{{Name: "n2", Current: true}, {Name: "n3", Current: true}, {Name: "n4"}, {Name: "n5"}}
	if _, err := removable(s, "n2"); err == nil || !strings.Contains(err.Error(), "only 2 of 4 nodes would run") {
		t.Errorf("the removal of a node that runs gives %v", err)
	}
	if up, err := removable(s, "n5"); up || err != nil {
		t.Errorf("a node that is down: up %t, %v", up, err)
	}
}
