package guest

import (
	"context"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
)

// This file checks the nodes' health endpoints against the injected faults: a killed node, for example, must not report
// that it is ready. This code runs inside the simulation, but only the explorer, outside it, knows the faults. So the
// explorer writes the expected reactions to a file. Each reaction becomes a claim that is checked between two marks,
// which are named points in the run's history.

// faultsMark is the mark that the scenario sets just before the first fault.
const faultsMark = "faults begin"

// A Reaction is the response that some nodes must give on a health endpoint during a period.
type Reaction struct {
	Claim, Text string // the claim's ID, and its sentence in the report
	Check       check.HealthCheck
	From, To    time.Duration // since the faults began
}

// reactions holds the claims of the health workload. They depend on the run's faults, which only the explorer
// knows.
type reactions struct{ claims []reports.Claim }

// read returns the step that turns the explorer's list of reactions into claims, and marks their periods in the
// history.
func (h *reactions) read() engine.Step {
	return engine.Do("read how the nodes had to react", func(_ context.Context, r *engine.Run) error {
		fromExplorer, err := readTold()
		if err != nil {
			return err
		}
		var faultsBeganAt int64
		// Last gives access to the history recorded so far.
		r.Rec.Last(func(rec *history.History) { faultsBeganAt, _ = rec.Mark(faultsMark) })
		for _, reaction := range fromExplorer.Reactions {
			// A window refers to marks by name, so add a mark at each end of the period, with an explicit time.
			reaction.Check.Window = engine.Window(reaction.Claim+" from", reaction.Claim+" to")
			r.Rec.Event(history.Event{Kind: "mark", Name: reaction.Check.Window.From,
				At: faultsBeganAt + int64(reaction.From)})
			r.Rec.Event(history.Event{Kind: "mark", Name: reaction.Check.Window.To,
				At: faultsBeganAt + int64(reaction.To)})
			h.claims = append(h.claims, engine.Claim(reaction.Claim, reaction.Text, reaction.Check))
		}
		return nil
	})
}
