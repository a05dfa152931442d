package main

import (
	"errors"
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/health"
)

func TestRemovalNeedsHealthyOthers(t *testing.T) {
	t.Parallel()
	well, copying := health.Status{Ready: true}, health.Status{Reason: "copying ORDERS"}
	s := health.Status{Node: "n1", Ready: true, Peers: []health.Peer{{Name: "n2"}, {Name: "n3", SeenSeconds: 2},
		{Name: "n4", SeenSeconds: 600}}}
	for name, c := range map[string]struct {
		peers map[string]health.Status
		why   string
		down  bool
	}{
		"only the leaving node is sick": {map[string]health.Status{"n2": copying, "n3": well, "n4": well}, "", false},
		"another copies":                {map[string]health.Status{"n3": copying, "n4": well}, "copying ORDERS", false},
		"another restarts":              {map[string]health.Status{"n4": well}, "n3 does not answer", false},
		"another is down":               {map[string]health.Status{"n3": well}, "n4 does not answer", true},
	} {
		got, refused := errors.AsType[notSpared](checkSpared(s, c.peers, "n2"))
		if refused != (c.why != "") || !strings.Contains(got.why, c.why) || got.down != c.down {
			t.Errorf("%s: got %q, down %t", name, got.why, got.down)
		}
	}
}

func TestANodeHasJoinedWhenTheOthersCountIt(t *testing.T) {
	t.Parallel()
	nodes := map[string]health.Status{
		"counts":    {Serves: true, Peers: []health.Peer{{Name: "n4", Connected: true, Current: true}}},
		"connected": {Serves: true, Peers: []health.Peer{{Name: "n4", Connected: true}}},
		"unheard":   {Serves: true, Peers: []health.Peer{{Name: "n3", Current: true}}},
		"broken":    {},
	}
	if got := strings.Join(unaware(nodes, "n4"), " "); got != "connected unheard" {
		t.Errorf("waits for %q", got)
	}
}
