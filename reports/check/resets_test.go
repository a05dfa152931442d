package check_test

import (
	"slices"
	"testing"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
)

func searchedLog(events ...history.Event) history.History {
	return formedCluster(append(slices.Clone(events), history.Event{At: 99 * sec, Kind: check.KindResetSearch}),
		wireRequest(1000, "s", "x", history.Message{}))
}

func (example) Resets() (check.Checker, history.History) { return check.Resets{}, searchedLog() }

func TestAFaultMustExplainAReset(t *testing.T) {
	t.Parallel()
	const (
		reset   = "[WRN] Resetting stream cluster state for '$G > PARCELS'"
		resync  = `level=WARN msg="this node replaces its replica with the leader's" what="stream BUS/S"`
		noFault = history.FaultTraits(0)
	)
	// logged has a line at a second. Unless traits is noFault, a fault begins at 10 s, and is over at 25 s.
	logged := func(line string, at int64, traits history.FaultTraits) history.History {
		events := []history.Event{{At: at * sec, Kind: check.KindReset, Nodes: []string{"n1"}, Detail: line}}
		if at == 0 {
			events[0].At, events[0].Data = 99*sec, map[string]any{check.DataUndated: true}
		}
		if traits != noFault {
			fault := outage(history.StageHealed, nil)
			events = append(events, fault[0].OfFault("f", traits), fault[1].OfFault("f", traits), fault[2])
		}
		return searchedLog(events...)
	}
	c, unexplained := check.Resets{}, fail(check.CodeReplicaReset)
	runTable(t, []tableCase{
		{"without a fault", c, logged(reset, 5, noFault), unexplained},
		{"a resync without a fault", c, logged(resync, 5, noFault), unexplained},
		{"undated, without a fault", c, logged(reset, 0, noFault), unexplained},
		{"undated, with a fault", c, logged(reset, 0, history.FaultKills), pass},
		{"before a kill", c, logged(reset, 5, history.FaultKills), unexplained},
		{"in the recovery from a kill", c, logged(reset, 24, history.FaultKills), pass},
		{"long after a kill", c, logged(reset, 30, history.FaultKills), unexplained},
		{"a resync before a kill", c, logged(resync, 5, history.FaultKills), unexplained},
		{"a resync long after a kill", c, logged(resync, 90, history.FaultKills), pass},
		{"before damage", c, logged(reset, 5, history.FaultLosesData), unexplained},
		{"long after damage", c, logged(reset, 90, history.FaultLosesData), pass},
		{"with a wrong clock", c, logged(reset, 5, history.FaultMovesClock), pass},
		{"no log was searched", c, formedCluster(nil), open(check.CodeTooFewEvents)},
	})
}
