package impact

import (
	"testing"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
)

func needsRow(d faults.Definition) bool {
	if d.On != faults.OnNodes || d.Group == "network" {
		return false
	}
	f, err := d.Make(faults.Call{})
	if err != nil { // it has a parameter without a default
		return true
	}
	_, traits := faults.Recorded(f)
	return !traits.Has(history.FaultMovesClock | history.FaultFailsDisk)
}

func TestEveryFaultHasItsImpacts(t *testing.T) {
	for _, d := range faults.Definitions() {
		if _, ok := byKind[d.Name]; !ok && needsRow(d) {
			t.Errorf("can %s make a server exit or hang? Give it a row in reports/internal/impact/impact.go", d.Name)
		}
	}
	for kind := range byKind {
		if _, ok := faults.Lookup(kind); !ok {
			t.Errorf("%s has a row, and is no fault", kind)
		}
	}
}
