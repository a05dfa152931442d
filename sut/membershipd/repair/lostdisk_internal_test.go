package repair

import (
	"strings"
	"testing"

	"github.com/unibus/unibus/sut/store"
)

func TestAnEmptyNodeNeedNotWaitForNodesThatAMajorityCannotReach(t *testing.T) {
	// Each answer is a node's name, followed by the nodes that it reaches if it runs. n1 asks.
	for name, c := range map[string]struct {
		size    int
		answers []string
		want    bool
	}{
		"one of five is down":      {5, []string{"n2 n1 n3 n4", "n3 n1 n2 n4", "n4 n1 n2 n3"}, true},
		"one of five is just slow": {5, []string{"n2 n1 n3 n4", "n3 n1 n2 n4 n5", "n4 n1 n2 n3"}, false},
		"one of three is starting": {5, []string{"n2 n1 n3 n4", "n3 n1 n2 n4", "n4"}, false},
		"two of five are down":     {5, []string{"n2 n1 n3", "n3 n1 n2"}, false},
		"one of three is down":     {3, []string{"n2 n1"}, false},
	} {
		var said []answer
		for _, text := range c.answers {
			nodes := strings.Fields(text)
			said = append(said, answer{testimony: testimony{Node: nodes[0]}, raftLogs: raftLogs{Reaches: nodes[1:]}})
		}
		if got := (&Guard{cfg: Config{Name: "n1"}}).silentNodesAreAway(said, c.size); got != c.want {
			t.Errorf("%s: the answers are enough: %t, want %t", name, got, c.want)
		}
	}
}

func TestAnEmptyNodeNeedsTheAnswersOfAQuorumOfEachOfItsGroups(t *testing.T) {
	// n1 asks, and n5 is away.
	for group, want := range map[string]bool{
		"n1 n2 n3": true, "n1 n2 n3 n4 n5": true, "n2 n3 n5": true, "n1 n5": true, "n1": true,
		"n1 n2 n5": false, "n1 n2 n3 n5": false,
	} {
		var peers []string
		for node := range strings.FieldsSeq(group) {
			peers = append(peers, store.PeerID(node))
		}
		var said []answer
		for _, node := range []string{"n2", "n3", "n4"} {
			said = append(said, answer{testimony: testimony{Node: node}, raftLogs: raftLogs{PeerSets: [][]string{peers}}})
		}
		if got := (&Guard{peerID: store.PeerID("n1")}).quorumsHaveAnswered(said); got != want {
			t.Errorf("with a group on %s, the answers are enough: %t, want %t", group, got, want)
		}
	}
}
