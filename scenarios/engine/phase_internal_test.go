package engine

import (
	"slices"
	"testing"
	"time"

	"github.com/unibus/unibus/faults"
)

func TestFaultSequence(t *testing.T) {
	one := func(name string, fault faults.Constructor, hold, gap time.Duration) FaultPhase {
		return Single(name, fault, faults.Nodes("n1"), hold, gap)
	}
	slow := one("slow", faults.Latency(time.Second, 0, 1), 9*time.Second, 9*time.Second)
	kill := one("kill", faults.Kill(), 2*time.Second, 3*time.Second)
	for name, c := range map[string]struct {
		s      FaultSequence
		faults int
		want   []string
	}{
		"repeated": {Repeat(2, one("kill", faults.Kill(), time.Second, 0)), 2, []string{
			"inject x-1-kill on nodes n1", "active for 1s", "heal x-1-kill",
			"inject x-2-kill on nodes n1", "active for 1s", "heal x-2-kill",
		}},
		"overlapping": {FaultSequence{ThenConverge(During(slow, kill, time.Second))}, 2, []string{
			"inject x-slow on nodes n1", "first fault alone for 1s", "inject x-kill on nodes n1", "active for 2s",
			"heal x-kill", "heal x-slow", "no fault for 3s", "converge: after x",
		}},
		"rounds of two": {Repeat(2, one("kill", faults.Kill(), 0, 0), one("pause", faults.Pause(), 0, time.Second)), 4,
			[]string{
				"inject x-1-kill on nodes n1", "heal x-1-kill", "inject x-2-pause on nodes n1", "heal x-2-pause", "no fault for 1s",
				"inject x-3-kill on nodes n1", "heal x-3-kill", "inject x-4-pause on nodes n1", "heal x-4-pause", "no fault for 1s",
			}},
	} {
		r := &Run{Steps: c.s.Steps("x")}
		if got := r.StepNames(); !slices.Equal(got, c.want) {
			t.Errorf("%s: steps\n%q, want\n%q", name, got, c.want)
		}
		if n := r.Count(KindInject); n != c.faults {
			t.Errorf("%s: %d faults, want %d", name, n, c.faults)
		}
	}
	if len(slow.injections) != 1 || len(kill.injections) != 1 {
		t.Error("During changes its arguments")
	}
}
