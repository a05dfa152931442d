package monitor

import (
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/health"
)

// A leader that is killed and starts again within seconds leads no more, although it was just heard of.
func TestMessagesBeforeALostRouteDoNotCount(t *testing.T) {
	now := time.Now()
	o := NewObserver("n1", nil, nil, nil, nil)
	o.clock, o.noRoute["n2"] = func() time.Time { return now }, now.Add(-time.Second)
	for _, c := range []struct {
		leader, lastSeen string
		want             time.Duration
	}{{"n2", "2s", health.Never}, {"n2", "500ms", 500 * time.Millisecond}, {"n3", "2s", 2 * time.Second}} {
		g := o.group("ORDERS", server.RaftzGroup{Leader: "id",
			Peers: map[string]server.RaftzGroupPeer{"id": {Name: c.leader, LastSeen: c.lastSeen}}})
		if got := g.MemberAge[c.leader]; got != c.want {
			t.Errorf("%s was seen %s ago: its age is %v, want %v", c.leader, c.lastSeen, got, c.want)
		}
	}
}
