package explore

import (
	"slices"
	"testing"
	"time"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

// The record has what happened, and not what was planned: a crash counts from its change to the disk.
func TestJournal(t *testing.T) {
	const s = Offset(time.Second)
	in := injector3(Fault{Kind: CutLink, Node: 3, For: 2 * s}, Fault{Kind: Crash, Node: 1, For: 9 * s, Step: 1},
		Fault{Kind: Crash, Node: 2, For: 2 * s, Step: 1})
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
	killed := injector3(Fault{Kind: Crash, Node: 1, Keep: -1}).changes[0].fault.traits
	if killed.Has(history.FaultLosesUnsynced) || got[1].Traits != killed|history.FaultLosesUnsynced {
		t.Errorf("a crash has the traits %b, and with the power %b", killed, got[1].Traits)
	}
	if last := h.Events[len(h.Events)-1]; last.Kind != "note" || last.Nodes[0] != "n2" {
		t.Errorf("the crash that did not happen is recorded as %+v", last)
	}
}

// Without the skew a wrong clock would excuse the loss of any message that has a maximum age.
func TestJournalSaysHowWrongAClockWas(t *testing.T) {
	f := injector3(Fault{Kind: ClockBack, Node: 1, Ahead: -Offset(time.Minute)}).changes[0].fault
	if got := (journal{{fault: f}}).events()[0].Data[history.DataSkew]; got != 60.0 {
		t.Errorf("the skew is %v", got)
	}
}
