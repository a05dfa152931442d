package render

import (
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/reports"
)

func TestIndexListsProblemsThenCoreScenariosThenKindsOfFault(t *testing.T) {
	row := func(family string, status reports.Status) indexRow {
		return indexRow{IndexEntry: reports.IndexEntry{Name: family, Family: family, Status: status}}
	}
	var got []string
	for _, g := range groupRows([]indexRow{
		row("restart", reports.StatusFail), row("node-kill", reports.StatusInconclusive), row("clock", reports.StatusNotRun),
		row("acl", reports.StatusPass), row("cold-start", reports.StatusPass), row("experiment", reports.StatusPass),
		row("lone-node", reports.StatusPass), row("partition", reports.StatusPass),
	}) {
		got = append(got, g.Title+": "+strings.Join(mapSlice(g.Rows, func(r indexRow) string { return r.Name }), " "))
	}
	want := []string{"Failed or inconclusive: restart node-kill", "Core scenarios: lone-node cold-start",
		"Network faults: partition", "Users and permissions: acl", "Other scenarios: experiment", "Not run: clock"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q\nwant %q", got, want)
	}
}

func TestRunTime(t *testing.T) {
	for seconds, want := range map[float64]string{42.5: "42.5 s", 59.7: "1 min 0 s", 1160: "19 min 20 s",
		7530: "2 h 5 min"} {
		if got := runTime(seconds); got != want {
			t.Errorf("%v s: got %q, want %q", seconds, got, want)
		}
	}
}
