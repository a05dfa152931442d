package nightly_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/unibus/unibus/cmd/internal/nightly"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/render"
)

func costing(fault string, failed, disconnects, wait float64) []reports.Proof {
	return []reports.Proof{{Claims: []reports.ClaimResult{{
		Claim: reports.Claim{ID: fault, Spec: check.Of(check.Disruption{})},
		Result: check.Result{Figures: []check.Figure{{Name: "failed_calls", Value: failed},
			{Name: "disconnects", Value: disconnects}, {Name: "longest_wait_s", Value: wait}}},
	}}}}
}

func TestOnlyAClearlyWorseFigureIsRed(t *testing.T) {
	c := nightly.Column{Trades: []nightly.AcceptedRegression{
		{Fault: "pause", Figure: "failed_calls", UpTo: 90, Why: "it fails over"}}}
	otherSeed, otherSync := costing("kill", 0, 0, 0), costing("kill", 0, 0, 0)
	otherSeed[0].Evidence.Seed, otherSync[0].Evidence.Build.Sync = 2, "2m"
	const green, red, open = reports.StatusPass, reports.StatusFail, reports.StatusInconclusive
	for name, x := range map[string]struct {
		own, other []reports.Proof
		want       reports.Status
	}{
		"at each limit":    {costing("kill", 220, 40, 28), costing("kill", 100, 10, 4), green},
		"failed calls":     {costing("kill", 221, 0, 0), costing("kill", 100, 10, 4), red},
		"disconnects":      {costing("kill", 0, 41, 0), costing("kill", 100, 10, 4), red},
		"wait":             {costing("kill", 0, 0, 28.1), costing("kill", 100, 10, 4), red},
		"a trade":          {costing("pause", 90, 0, 2), costing("pause", 0, 0, 2), green},
		"beyond the trade": {costing("pause", 91, 0, 2), costing("pause", 0, 0, 2), red},
		"another figure":   {costing("pause", 0, 0, 60), costing("pause", 0, 0, 2), red},
		"another fault":    {costing("kill", 90, 0, 2), costing("kill", 0, 0, 2), red},
		"no other run":     {costing("kill", 0, 0, 0), nil, open},
		"another seed":     {costing("kill", 0, 0, 0), otherSeed, open},
		"another sync":     {costing("kill", 0, 0, 0), otherSync, open},
	} {
		table, problems := c.Compare(x.own, x.other)
		got := &reports.StatusError{Status: green}
		if errors.As(errors.Join(problems...), &got); got.Status != x.want {
			t.Errorf("%s: %s, want %s: %v", name, got.Status, x.want, problems)
		}
		page, err := render.Matrix{Night: &render.Night{Beside: []render.Beside{table}}}.HTML()
		if err != nil {
			t.Fatal(err)
		}
		marked, traded := strings.Contains(string(page), ">WORSE<"), strings.Contains(string(page), "it fails over")
		if marked != (x.want == red) || traded != (x.own[0].Claims[0].Claim.ID == "pause") {
			t.Errorf("%s: the page marks a figure: %t; it shows the trade: %t", name, marked, traded)
		}
	}
}

func bystanding(onceFailed, onceWait, pipelineFailed, outOfOrder float64) []reports.Proof {
	proofs := costing("pause-2s", 0, 0, 2)
	r := &proofs[0].Claims[0].Result
	r.Figures = append(r.Figures, []check.Figure{{Name: "once_failed_calls", Value: onceFailed},
		{Name: "once_longest_wait_s", Value: onceWait}, {Name: "pipeline_failed_calls", Value: pipelineFailed},
		{Name: "pipeline_out_of_order", Value: outOfOrder}}...)
	return proofs
}

func TestBuiltInPlanTradesNothingAtAShortPause(t *testing.T) {
	plan, err := nightly.Parse(nightly.DefaultPlan)
	if err != nil {
		t.Fatal(err)
	}
	plain, stored := bystanding(0, 2, 0, 0), costing("pause-2s", 0, 0, 2)
	for name, x := range map[string]struct {
		own, other        []reports.Proof
		columns, problems int
	}{
		"at each limit":           {bystanding(5, 19, 10, 10), plain, 7, 0},
		"beyond each":             {bystanding(6, 19.1, 11, 11), plain, 7, 4},
		"the daemon of 0.6.0":     {bystanding(9, 32.2, 0, 19), plain, 7, 3},
		"a night stored by 0.6.0": {stored, stored, 3, 0},
		"one side lacks figures":  {stored, plain, 7, 1},
	} {
		table, problems := plan[0].Compare(x.own, x.other)
		if len(table.Figures) != x.columns || len(problems) != x.problems {
			t.Errorf("%s: columns %q, problems %v", name, table.Figures, problems)
		}
	}
}
