package app

import (
	"testing"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
)

func TestAvailabilityWithoutALimitCanFailButNotPass(t *testing.T) {
	for _, c := range []struct {
		name            string
		outcome         history.Outcome
		limit           time.Duration
		want            check.Verdict
		wantInformation bool
	}{
		{"a success without a limit", history.OK, 0, check.Pass, true},
		{"no success without a limit", history.Failed, 0, check.Fail, false},
		{"a success within a limit", history.OK, time.Second, check.Pass, false},
	} {
		h := &history.History{
			Events: []history.Event{{Kind: "mark", Name: "faults", At: 1}, {Kind: "mark", Name: "faults-end", At: 9}},
			Ops: []history.Op{{ID: 1, Kind: history.Call, Target: history.TargetDriven, Invoke: 2, Complete: 3,
				Outcome: c.outcome}},
		}
		claim := availabilityClaim(&engine.Run{Rec: history.Recorded(h)}, "app-accepts", "The requests succeed",
			history.TargetDriven, engine.Window("faults", "faults-end"), faults.Duration(c.limit))
		result, err := claim.Spec.Run(h)
		if err != nil || result.Verdict != c.want || claim.Information != c.wantInformation {
			t.Errorf("%s: %s (%s, %v), and Information is %t", c.name, result.Verdict, result.Reason, err, claim.Information)
		}
	}
}
