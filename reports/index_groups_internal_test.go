package reports

import (
	"slices"
	"strings"
	"testing"
)

func TestIndexListsProblemsThenCoreScenariosThenKindsOfFault(t *testing.T) {
	row := func(family string, status Status) indexRow {
		return indexRow{IndexEntry: IndexEntry{Name: family, Family: family, Status: status}}
	}
	var got []string
	for _, g := range groupRows([]indexRow{
		row("restart", StatusFail), row("node-kill", StatusInconclusive), row("clock", StatusNotRun),
		row("acl", StatusPass), row("cold-start", StatusPass), row("experiment", StatusPass),
		row("lone-node", StatusPass), row("partition", StatusPass),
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
