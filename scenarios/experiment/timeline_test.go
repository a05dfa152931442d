package experiment_test

import (
	"fmt"
	"strings"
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

func TestDeletionAndRestoreCountInTimeOrder(t *testing.T) {
	const text = `faults:
- {fault: backup-stream, target: CHAOS}
- {fault: restore-stream, target: CHAOS, at: %s}
- {fault: delete-stream, target: CHAOS, at: %s}
- {fault: purge, target: CHAOS%s}`
	for _, purgeAt := range []string{"", ", at: 30s"} {
		if _, err := read(t, fmt.Sprintf(text, "20s", "10s", purgeAt)); err != nil {
			t.Errorf("a purge%s of the restored stream: %v", purgeAt, err)
		}
		swapped := strings.NewReplacer("restore-", "delete-", "delete-", "restore-").Replace(text)
		_, err := read(t, fmt.Sprintf(swapped, "20s", "10s", purgeAt))
		if err == nil || !strings.Contains(err.Error(), "an earlier step deletes CHAOS") {
			t.Errorf("a purge%s of the deleted stream: %v", purgeAt, err)
		}
	}
}
