package reports_test

import (
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

func TestFaultOfAFailure(t *testing.T) {
	fault := func(name string, from, to int64) history.FaultRun {
		return history.FaultRun{Name: name, Decided: from * second, InForce: from * second, Healing: to * second}
	}
	faults := []history.FaultRun{fault("a#1", 10, 25), fault("b#2", 20, 30),
		{Name: "never in force", Decided: 35 * second}, fault("c#3", 50, 60)}
	for _, c := range []struct {
		code string
		at   int64
		want string
	}{
		{check.CodeWrongValue, 0, "none that the history links to this failure"},
		{check.CodeWrongValue, 9, "none before the failure"},
		{check.CodeWrongValue, 21, "a at +10.000s, still active; b at +20.000s, 1 s earlier and still active"},
		{check.CodeWrongValue, 50, "c at +50.000s, at that moment"},
		{check.CodeWrongValue, 40, "b at +20.000s, 20 s earlier"},
		{check.CodeAckedMissing, 2, "a at +10.000s, 8 s later"},
		{check.CodeGapTooLong, 9, "a at +10.000s, 1 s later"},
	} {
		r := check.Result{Verdict: check.Fail, Code: c.code, Witnesses: []check.Witness{{At: c.at * second}}}
		d := reports.Proof{Faults: faults, Claims: []reports.ClaimResult{{Result: r}}}.Failures()[0]
		if d.Fault != c.want || d.Fix != "" {
			t.Errorf("%s at %d s: got %+v, want the fault %q and no general advice", c.code, c.at, d, c.want)
		}
	}
}
