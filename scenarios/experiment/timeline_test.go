package experiment_test

import (
	"fmt"
	"testing"
)

func TestEstimateFollowsTheTimeline(t *testing.T) {
	seconds := func(first, second string) int {
		return planOf(t, fmt.Sprintf("faults: [{fault: kill, target: n1, for: 1m%s}, {fault: kill, target: n2, for: 1m%s}]",
			first, second)).Scenario().Seconds
	}
	inTurn := seconds("", "")
	for _, c := range []struct {
		first, second string
		longer        int
	}{
		{", at: 0s", ", at: 1m", 0},
		{", at: 10m", ", at: 0s", 540},
		{", at: 0s", ", at: 30s", -30},
		{", at: 10m", "", 600},
		{"", ", at: 10m", 600},
	} {
		if got := seconds(c.first, c.second) - inTurn; got != c.longer {
			t.Errorf("%q and %q: the estimate changes by %d s, want %d s", c.first, c.second, got, c.longer)
		}
	}
}
