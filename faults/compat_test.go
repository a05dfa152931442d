package faults_test

import (
	"testing"

	"github.com/unibus/unibus/faults"
)

func TestFormerConstructorsMakeTheRenamedFaults(t *testing.T) {
	for name, former := range map[string]faults.Verb{
		"cut-links":         faults.Sever,
		"partition":         faults.Split,
		"majority-ring":     faults.Ring,
		"drop-inbound":      faults.Deafen,
		"drop-outbound":     faults.Mute,
		"reset-connections": faults.Reset,
		"oom-kill":          faults.OutOfMemory,
		"packet-loss":       faults.Lossy(faults.CommonLoss),
		"duplicate-packets": faults.Duplicate(faults.CommonDuplicate),
		"corrupt-packets":   faults.Corrupt(faults.CommonCorrupt),
		"reorder-packets":   faults.Reorder(faults.CommonReorder),
		"limit-bandwidth":   faults.Throttle(faults.CommonRate),
		"latency":           faults.Slow(faults.CommonDelay, faults.CommonJitter, 1),
		"limit-cpu":         faults.Starve(faults.StarvedCPU),
		"clock-drift":       faults.Drift(faults.CommonDrift),
		"clock-strobe":      faults.Strobe(faults.CommonSwing, faults.CommonPeriod),
	} {
		if got := former("n1", "n2", "n3").Name(); got != name+"[n1,n2,n3]" {
			t.Errorf("got %q, want %s of n1, n2 and n3", got, name)
		}
	}
}
