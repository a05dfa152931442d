package engine

import (
	"context"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/exits"
	"github.com/unibus/unibus/sut/cluster"
)

// readRaces searches the nodes' logs for race detector reports, if the build has the race detector. It records each
// report, and also that the log was searched.
func (r *Run) readRaces(ctx context.Context) {
	if !r.Build.Race {
		return
	}
	for _, n := range r.watched {
		log, err := cluster.ReadLog(ctx, n)
		if err != nil {
			r.fail("search the log of "+string(n.ID())+" for data races", err)
			continue
		}
		nodes := []string{string(n.ID())}
		for _, race := range exits.Races(log) {
			r.Rec.Event(history.Event{Kind: check.KindRace, Name: "data race", Nodes: nodes, Detail: race})
		}
		r.Rec.Event(history.Event{Kind: check.KindRaceSearch, Name: "searched for data races", Nodes: nodes})
	}
}

// noDataRace returns the claim that is added to every scenario whose build has the race detector.
func noDataRace() reports.Claim {
	return Claim("no-data-race", "Go's race detector reported nothing in any server.", check.Races{})
}
