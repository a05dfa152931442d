package faults_test

import (
	"testing"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
)

func TestOldAndNewRecordsAgreeOnTraits(t *testing.T) {
	all := []faults.Fault{step(t, "crash", `{"power_failure": true}`, "n1"), faults.ClockJump(1)("n1"),
		faults.DamageFile(faults.BitFlip(0), faults.MetaSnapshot())("n1"), faults.Noop(faults.Kill()("n1"))}
	for _, d := range faults.Definitions() {
		if f, err := d.Make(faults.Call{}); err == nil {
			all = append(all, f)
		}
		if d.New != nil {
			all = append(all, d.New("n1"))
		}
	}
	for _, f := range all {
		kind, traits := history.Event{Name: "wipe[n1]"}.OfFault(faults.Recorded(f)).Fault()
		oldKind, old := history.Event{Name: "clock " + f.Name() + "#2"}.Fault()
		if kind != oldKind || traits != old {
			t.Errorf("%s is recorded as %s with %b, and was %s with %b", f.Name(), kind, traits, oldKind, old)
		}
	}
}
