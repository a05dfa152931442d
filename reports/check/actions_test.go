package check_test

import (
	"slices"
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

// acted is an operator action on n1 between two seconds. marks are further keys of its last event.
func acted(name string, from, to int64, last history.Stage, marks ...string) (events []history.Event) {
	for i, stage := range []history.Stage{history.StageAbsent, history.StageDecided, last} {
		events = append(events, history.Event{At: []int64{from, from, to}[i] * sec, Kind: "fault", Name: name, Stage: stage,
			Nodes: []string{"n1"}, Data: map[string]any{history.DataAction: 1.0, "in_force": stage == history.StageInForce}})
	}
	for _, mark := range marks {
		events[2].Data[mark] = 1.0
	}
	return events
}

func TestOperatorActions(t *testing.T) {
	t.Parallel()
	const done, missed = history.StageInForce, history.StageNotSeen
	record := func(events ...[]history.Event) history.History {
		return history.History{Events: slices.Concat(events...)}
	}
	refused, left := acted("a purge[S]", 1, 2, missed, history.DataNotDone), exitOfN1(history.Exit{})
	faults, exits := check.Faults{}, check.Exits{}
	runTable(t, []tableCase{
		{"done", faults, record(acted("a purge[S]", 1, 2, done)), pass},
		{"not probed before", faults, record(acted("a purge[S]", 1, 2, done)[1:]), open(check.CodeNotProbed)},
		{"refused", faults, record(refused), open(check.CodeNotDone)},
		{"refused before it began", faults, record(refused[2:]), open(check.CodeNotDone)},
		{"no effect", faults, record(acted("a purge[S]", 1, 61, missed)), fail(check.CodeNotInForce)},
		{"no effect soon after a fault", faults, record(fault("kill[n1]", 50*sec), acted("a purge[S]", 1, 61, missed)),
			open(check.CodeNotDone)},
		{"no effect long after a fault", faults, record(fault("kill[n1]", sec), acted("a purge[S]", 40, 100, missed)),
			fail(check.CodeNotInForce)},

		{"exit in a rollout", exits, watchedRun(acted("a rollout[n1]", 90, 110, done), left), pass},
		{"exit after a rollout", exits, watchedRun(acted("a rollout[n1]", 10, 20, done), left), fail(check.CodeExited)},
		{"exit in a reload", exits, watchedRun(acted("a reload[n1]", 90, 110, done), left), fail(check.CodeExited)},
		{"no start after an upgrade", exits, watchedRun(acted("a upgrade[n1]", 90, 110, missed),
			exitOfN1(history.Exit{Code: 1, Said: "[FTL] cannot start"})), fail(check.CodeExited)},
		{"lame duck", exits, watchedRun(injected("a lame-duck[n1]", 90, 110, "n1"), left), pass},
		{"lame duck of another node", exits, watchedRun(injected("a lame-duck[n2]", 90, 110, "n2"), left),
			fail(check.CodeExited)},
	})
}
