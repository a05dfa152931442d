package explore

import (
	"slices"
	"testing"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/plan/planner"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

// The record has what happened, and not what was planned: a crash counts from its change to the disk.
func TestJournal(t *testing.T) {
	const s = Offset(time.Second)
	crash := planner.BaseArgs("crash")
	crash.Write = 1
	withPower := crash
	withPower.PowerFailure, withPower.Keep = true, new(0)
	in := injector3(cutLink("n3", "n1", 2*s), stepWith("n1", "crash", 9*s, withPower),
		stepWith("n2", "crash", 2*s, withPower))
	w := simulation.New(nil, 1, nodes, simulation.LAN)
	defer w.Close()
	in.watch(w)
	for at := range Offset(3) {
		if err := in.apply(w, at*s); err != nil {
			t.Fatal(err)
		}
		if at == 1 {
			w.Machines[0].OnDisk(simulation.DiskStep{})
		}
		w.Run(time.Second)
	}
	h := &history.History{Events: in.clone(3*s, nil).journal.events()}
	got, start := history.Faults(h), simulation.Epoch.UnixNano()
	if len(got) != 2 || got[0].Name != "cut-links[n3,n1]#1" || !slices.Equal(got[0].Nodes, []string{"n3", "n1"}) ||
		got[0].Healed != start+int64(2*s) || got[1].Name != "crash[n1]#2" || got[1].InForce != start+int64(s) {
		t.Errorf("the record has the faults %+v", got)
	}
	killed := injector3(stepWith("n1", "crash", 0, crash)).changes[0].fault.traits
	if killed.Has(history.FaultLosesUnsynced) || got[1].Traits != killed|history.FaultLosesUnsynced {
		t.Errorf("a crash has the traits %b, and with the power %b", killed, got[1].Traits)
	}
	if last := h.Events[len(h.Events)-1]; last.Kind != "note" || last.Nodes[0] != "n2" {
		t.Errorf("the crash that did not happen is recorded as %+v", last)
	}
}

// Without the skew a wrong clock would excuse the loss of any message that has a maximum age.
func TestJournalSaysHowWrongAClockWas(t *testing.T) {
	f := injector3(stepWith("n1", "clock-back", 0, planner.Args{Offset: faults.Duration(time.Minute)})).changes[0].fault
	if got := (journal{{fault: f}}).events()[0].Data[history.DataSkew]; got != 60.0 {
		t.Errorf("the skew is %v", got)
	}
}
