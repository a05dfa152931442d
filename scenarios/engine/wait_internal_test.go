package engine

import (
	"testing"
	"time"
)

func TestOnlyARepeatedWaitForConvergenceIsShort(t *testing.T) {
	start := time.Now()
	for _, c := range []struct {
		name   string
		gaveUp time.Time
		want   time.Duration
	}{
		{"the first wait", time.Time{}, healthyTimeout},
		{"a node has started since", start.Add(-time.Second), healthyTimeout},
		{"no node has started since", start.Add(time.Second), secondWait},
	} {
		if got := (&Run{gaveUp: c.gaveUp}).convergenceLimit(start, healthyTimeout); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
