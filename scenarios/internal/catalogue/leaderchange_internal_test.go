package catalogue

import (
	"testing"

	"github.com/unibus/unibus/sut/cluster"
)

func TestLeaderPolls(t *testing.T) {
	for name, c := range map[string]struct {
		leaders []cluster.NodeID // one poll a second
		want    leaderPolls
	}{
		"no change":         {[]cluster.NodeID{"n1", "n1"}, leaderPolls{polls: 2, seconds: 2, leader: "n1"}},
		"another node":      {[]cluster.NodeID{"n1", "n2", "n2"}, leaderPolls{3, 0, 1, 2, "n2"}},
		"an election":       {[]cluster.NodeID{"n1", "", "", "n3"}, leaderPolls{4, 2, 1, 4, "n3"}},
		"there and back":    {[]cluster.NodeID{"n2", "", "n1"}, leaderPolls{3, 1, 2, 1, "n1"}},
		"the same again":    {[]cluster.NodeID{"", "n1"}, leaderPolls{polls: 2, leaderless: 1, seconds: 2, leader: "n1"}},
		"no leader at last": {[]cluster.NodeID{"", ""}, leaderPolls{polls: 2, leaderless: 2, seconds: 2, leader: "n1"}},
	} {
		got := leaderPolls{leader: "n1"}
		for i, id := range c.leaders {
			got.add(id, float64(i+1))
		}
		if got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}
