package simulation_test

import (
	"strings"
	"testing"
	"time"
)

func TestEndlessLoopEndsWithItsFunction(t *testing.T) {
	w := world(t, 1, 1)
	lines := start(t, w.Machines[0], "endless")
	w.Run(time.Minute)
	if text := strings.Join(*lines, "\n"); w.Machines[0].Running() || !strings.Contains(text, "endless loop") ||
		!strings.Contains(text, "main.main") {
		t.Errorf("the program runs: %t; it says %q", w.Machines[0].Running(), text)
	}
}
