package monitor

import (
	"testing"
	"time"

	"github.com/unibus/unibus/sut/membershipd/health"
)

func TestHeartbeatsHurryWhileANodeIsMissing(t *testing.T) {
	up := health.PeerFacts{Connected: true, Age: time.Second}
	for name, c := range map[string]struct {
		peers    []health.PeerFacts
		complete bool
	}{
		"all are heard": {[]health.PeerFacts{up, up}, true},
		"none is known": {},
		"never heard":   {peers: []health.PeerFacts{up, {Connected: true, Age: health.Never}}},
		"a lost beat":   {peers: []health.PeerFacts{up, {Connected: true, Age: 2 * time.Second}}},
		"no route":      {peers: []health.PeerFacts{up, {}}},
	} {
		h := NewHeartbeats("n1")
		if h.expect(c.peers); h.complete.Load() != c.complete {
			t.Errorf("%s: got complete %v", name, !c.complete)
		}
	}
}
