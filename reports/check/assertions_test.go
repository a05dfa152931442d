package check_test

import (
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

func TestAssertions(t *testing.T) {
	t.Parallel()
	failed := func(message string) history.History {
		holds := func(yes bool) map[string]any { return map[string]any{check.DataHolds: yes} }
		return history.History{Events: []history.Event{
			{Kind: check.KindAssertion, Name: "the log is complete", Data: holds(true)},
			{Kind: check.KindAssertion, Name: message, Data: holds(false)},
		}}
	}
	const file, end = "Message block write error", "A bucket of the control plane lost its end"
	runTable(t, []tableCase{
		{"a write error", check.Assertions{}, failed(file), fail(check.CodeAssertion)},
		{"a write error on a bad disk", check.Assertions{DiskFaults: true}, failed(file), pass},
		{"a lost end", check.Assertions{DiskFaults: true}, failed(end), fail(check.CodeAssertion)},
		{"a lost end with one replica", check.Assertions{OneReplica: true}, failed(end), pass},
		{"lost commits", check.Assertions{DiskFaults: true}, failed("WAL truncate lost commits"), fail(check.CodeAssertion)},
		{"lost commits in a control", check.Assertions{LosesCommits: true}, failed("WAL truncate lost commits"), pass},
		{"a write error in a control", check.Assertions{LosesCommits: true}, failed(file), fail(check.CodeAssertion)},
		{"none", check.Assertions{}, history.History{}, open(check.CodeTooFewEvents)},
	})
}

func TestRaces(t *testing.T) {
	t.Parallel()
	searched, race := history.Event{Kind: check.KindRaceSearch}, history.Event{Kind: check.KindRace, Detail: "write"}
	runTable(t, []tableCase{
		{"no report", check.Races{}, history.History{Events: []history.Event{searched}}, pass},
		{"a report", check.Races{}, history.History{Events: []history.Event{race, searched}}, fail(check.CodeDataRace)},
		{"no log", check.Races{}, history.History{}, open(check.CodeTooFewEvents)},
	})
}
