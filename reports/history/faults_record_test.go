package history_test

import (
	"testing"

	"github.com/unibus/unibus/reports/history"
)

func TestFaultsOfARecord(t *testing.T) {
	e := func(at int64, st history.Stage, data map[string]any) history.Event {
		return history.Event{At: at, Kind: "fault", Name: "kill[n1]#1", Stage: st, Nodes: []string{"n1"},
			Detail: string(st), Data: data}
	}
	force := func(b bool) map[string]any { return map[string]any{"in_force": b} }
	h := &history.History{Events: []history.Event{e(1, history.StageAbsent, force(false)),
		e(2, history.StageDecided, nil), e(3, history.StageInForce, force(true)), e(4, history.StageHealing, nil),
		e(5, history.StageHealed, force(false))}}
	if f := history.Faults(h)[0]; f.Decided != 2 || f.InForce != 3 || f.Healing != 4 || f.Healed != 5 ||
		f.NotSeen != "" || f.Measured != "in-force" {
		t.Errorf("got %+v", f)
	}
	h.Events[2].Data, h.Events[4].Data = force(false), force(true)
	if f := history.Faults(h)[0]; f.InForce != 0 || f.Healed != 0 || f.NotSeen == "" {
		t.Errorf("a probe that says otherwise was not believed: %+v", f)
	}
}
