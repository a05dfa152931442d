package judge_test

import (
	"encoding/json"
	"math"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/internal/judge"
	"github.com/unibus/unibus/reports/internal/sample"
	"github.com/unibus/unibus/reports/verify"
)

func TestStatus(t *testing.T) {
	good := sample.Intact()
	failing := sample.Positive("gone", "Nothing is acked.", check.NoAck{})
	open := sample.Positive("nothing-there", "Nothing acked is lost.", check.StreamAccounting{Target: "NOT-THERE"})
	fires := sample.Negative("acked", "Must fail.", "acked-without-quorum", check.NoAck{})
	silent := sample.Negative("too-good", "Must fail.", "acked-missing", check.StreamAccounting{Target: "ORDERS"})
	wrongCode := sample.Negative("other-code", "Must fail.", "silent", check.NoAck{})
	noCode := sample.Negative("no-code", "Must fail.", "", check.NoAck{})
	unknown := reports.Claim{ID: "unknown", Spec: check.Spec{Checker: "no-such-checker"}, Expect: check.Pass}
	badParams := reports.Claim{ID: "bad-params", Spec: check.Spec{Checker: "availability",
		Params: json.RawMessage(`{"max_gap":1}`)}, Expect: check.Pass}
	noExpect := reports.Claim{ID: "no-expect", Spec: good.Spec}
	information := failing
	information.Information = true
	for name, c := range map[string]struct {
		ev   func(*reports.Evidence)
		cs   []reports.Claim
		want reports.Status
		why  string
	}{
		"pass": {nil, []reports.Claim{good}, reports.StatusPass, "1 of 1 claim verified. "},
		"pass and control": {nil, []reports.Claim{good, fires}, reports.StatusPass,
			"1 negative control failed as expected."},
		"only a control": {nil, []reports.Claim{fires}, reports.StatusPass, "1 negative control failed as expected."},
		"fail": {nil, []reports.Claim{good, failing}, reports.StatusFail,
			"gone failed (acked-without-quorum)"},
		"fail and open": {nil, []reports.Claim{open, failing}, reports.StatusFail, "gone failed"},
		"open": {nil, []reports.Claim{good, open}, reports.StatusInconclusive,
			"nothing-there could not be checked (no-drain)"},
		"silent control": {nil, []reports.Claim{good, silent}, reports.StatusInconclusive,
			"the negative control too-good should fail"},
		"wrong code": {nil, []reports.Claim{good, wrongCode}, reports.StatusInconclusive,
			"the negative control other-code should fail"},
		"no code": {nil, []reports.Claim{good, noCode}, reports.StatusInconclusive,
			"the negative control no-code should fail"},
		"information": {nil, []reports.Claim{good, information}, reports.StatusPass, "1 of 1 claim verified. "},
		"no claims":   {nil, nil, reports.StatusInconclusive, "The scenario makes no claims."},
		"doubled":     {nil, []reports.Claim{good, good}, reports.StatusInconclusive, "Two claims have the id"},
		"unknown checker": {nil, []reports.Claim{good, unknown}, reports.StatusInconclusive,
			"unknown could not be checked (checker-rejected)"},
		"bad parameters": {nil, []reports.Claim{good, badParams}, reports.StatusInconclusive,
			"bad-params could not be checked (checker-rejected)"},
		"no expectation": {nil, []reports.Claim{good, noExpect}, reports.StatusInconclusive,
			"no-expect could not be checked"},
		"harness errors": {func(e *reports.Evidence) { e.Errors = []string{"docker went away"} },
			[]reports.Claim{good}, reports.StatusInconclusive, "The harness failed: docker went away."},
		"an interrupt": {func(e *reports.Evidence) { e.Errors, e.Interrupted = []string{"hold: interrupted: x"}, true },
			[]reports.Claim{good}, reports.StatusInconclusive, `The run was interrupted at the step "hold" (x).`},
		"errors and fail": {func(e *reports.Evidence) { e.Errors = []string{"x"} }, []reports.Claim{failing},
			reports.StatusInconclusive, "These claims failed as well: gone."},
		"not run": {func(e *reports.Evidence) { e.NotRun = "no Docker engine answers" }, []reports.Claim{good},
			reports.StatusNotRun, "Not run: no Docker engine answers."},
	} {
		t.Run(name, func(t *testing.T) {
			ev := sample.Evidence("node-kill", c.cs...)
			if c.ev != nil {
				c.ev(&ev)
			}
			dir := sample.Seal(t, sample.SmallHistory(), ev)
			p := sample.Finish(t, dir)
			if p.Status != c.want || !strings.Contains(p.Why, c.why) {
				t.Errorf("got %s: %s\nwant %s: %s", p.Status, p.Why, c.want, c.why)
			}
			if _, err := verify.Bundle(dir); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestCrashedCheckerIsInconclusive(t *testing.T) {
	r := judge.RunChecker(sample.Intact().Spec, nil) // a nil history makes any checker crash
	if r.Verdict != check.Inconclusive || r.Code != reports.CodeCrashed || !strings.Contains(r.Reason, "crashed") {
		t.Errorf("got %+v", r)
	}
}

func TestFiguresThatJSONCannotHold(t *testing.T) {
	for _, v := range []check.Verdict{check.Pass, check.Fail} {
		r := judge.Finite(check.Result{Verdict: v, Figures: []check.Figure{{Name: "a", Value: math.Inf(1)},
			{Name: "b", Value: 1}}})
		if v == check.Pass && r.Verdict != check.Inconclusive || v == check.Fail && r.Verdict != check.Fail ||
			len(r.Figures) != 1 {
			t.Errorf("%s: got %+v", v, r)
		}
	}
}
