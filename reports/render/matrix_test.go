package render_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/render"
)

func TestMatrix(t *testing.T) {
	proof := func(scenario, variant string, status reports.Status, claims ...reports.ClaimResult) reports.Proof {
		return reports.Proof{Status: status, Why: "why it is " + string(status), Claims: claims,
			Evidence: reports.Evidence{Scenario: scenario, Variant: variant}}
	}
	lost := reports.ClaimResult{Claim: reports.Claim{ID: "intact", Text: "No message is lost."},
		Result: check.Result{Verdict: check.Fail, Reason: "7 of 9 acked messages are missing."}}
	m := render.Matrix{Command: "chaos matrix --seed 7", Columns: []render.MatrixColumn{
		{Build: "membershipd", Proofs: []reports.Proof{proof("node-kill", "", reports.StatusPass),
			proof("node-kill", "plain", reports.StatusFail, lost), proof("disk-full", "", reports.StatusInconclusive)}},
		{Build: "nats-server@v2.10.22", Proofs: []reports.Proof{proof("copies", "", reports.StatusPass),
			proof("node-kill", "", reports.StatusFail, lost)}},
	}}
	var got []string
	for _, r := range m.Rows() {
		line := r.Scenario
		for _, p := range r.Proofs {
			if p == nil {
				line += " -"
			} else {
				line += " " + string(p.Status)
			}
		}
		got = append(got, line)
	}
	if want := []string{"node-kill pass fail", "disk-full inconclusive -", "copies - pass"}; !slices.Equal(got, want) {
		t.Errorf("rows %q, want %q", got, want)
	}
	page, err := m.HTML()
	must(t, err)
	for _, want := range []string{"passes 1 of 2", "nats-server 2.10.22</a>", "releases/tag/v2.10.22", "1 claim failed",
		"7 of 9 acked messages are missing.", "why it is inconclusive", "chaos matrix --seed 7",
		"1 negative control, of 3 scenarios in all"} {
		if !strings.Contains(string(page), want) {
			t.Errorf("the page does not say %q", want)
		}
	}
}
