package main

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/membershipd/health"
)

// TestStatusOfData changes what n3 says, and asks n1.
func TestStatusOfData(t *testing.T) {
	list := func(count int, first string) health.List { return health.List{Count: count, First: []string{first}} }
	limit := func(name string, mib uint64) func(*health.Status) {
		return func(s *health.Status) { s.Limits = []health.Limit{health.JudgeLimit(name, mib<<20, 1000<<20)} }
	}
	for _, tc := range []struct {
		change func(*health.Status)
		safe   bool
		want   string
	}{
		{func(*health.Status) {}, true, "space\tnot checked"},
		{func(s *health.Status) { s.Data = health.Data{} }, false, "the replicas on n3 were not checked"},
		{func(s *health.Status) { s.Serves = false }, false, "n3 does not serve"},
		{func(s *health.Status) { s.Posture = health.Posture{Why: "lost"} }, false, "n3: lost"},
		{func(s *health.Status) { s.Data.Behind = list(31, "stream BUS/A: being copied") }, false,
			"31 streams or consumers not current on n3\n\tn3: stream BUS/A: being copied\n\tand 30 more"},
		{func(s *health.Status) { s.Data.Leaderless = list(1, "stream BUS/A: no leader") }, false, "BUS/A: no leader"},
		{func(s *health.Status) { s.Data.NoQuorum = list(1, "stream BUS/A: down") }, false,
			"quorum\n\tstream BUS/A: down"},
		{func(s *health.Status) { s.Data.Unreplicated = list(1, "stream BUS/A: R1") }, false, "\tstream BUS/A: R1"},
		{limit(health.LimitMemory, 850), true,
			"FILLING: publishes will fail at the limit\n\tthe memory of n3 is 85 % full"},
		{limit(health.LimitStreams, 999), true, "space\tFULL"},
	} {
		node := func(name string) health.Status {
			return health.Status{Node: name, Ready: true, Serves: true, ClusterSize: 3,
				Data:    health.Data{Examined: true},
				Peers:   []health.Peer{{Name: "n2"}, {Name: "n3"}},
				Posture: health.Posture{State: health.PostureOK, Replicas: 3}}
		}
		n3 := node("n3")
		tc.change(&n3)
		peers := map[string]health.Status{"n2": node("n2"), "n3": n3}
		shown := strings.Join(statusRows(node("n1"), peers), "\n")
		if !strings.Contains(shown, tc.want) || strings.Contains(shown, "any node can fail") != tc.safe ||
			judgeSafety(node("n1"), peers).AnyNodeCanFail != tc.safe {
			t.Errorf("want %q and safe=%v in\n%s", tc.want, tc.safe, shown)
		}
	}
}
