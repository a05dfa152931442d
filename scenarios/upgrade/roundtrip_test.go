package upgrade_test

import (
	"slices"
	"testing"

	"github.com/unibus/unibus/scenarios/internal/enginetest"
	"github.com/unibus/unibus/scenarios/upgrade"
	"github.com/unibus/unibus/sut/cluster"
)

func TestRoundTrip(t *testing.T) {
	both := upgrade.RoundTrip{From: "v2.14.9", To: "v2.15.3", Size: 3, Stores: []string{"a"}}
	enginetest.Check(t, both.Scenario())
}

// A store's Raft groups know their peers by name, so the nodes must get those names.
func TestNodesHaveTheNamesOfTheStore(t *testing.T) {
	names := []cluster.NodeID{"a", "b"}
	if got := (upgrade.RoundTrip{Size: 2, Names: names}).Scenario().Layout().Members(); !slices.Equal(got, names) {
		t.Errorf("the nodes are %v, want %v", got, names)
	}
}
