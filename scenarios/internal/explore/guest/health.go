package guest

import (
	"context"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
)

const faultsMark = "faults begin"

// A Reaction is the response that some nodes must give on a health endpoint during a period.
type Reaction struct {
	Claim, Text string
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
		t, err := readTold()
		if err != nil {
			return err
		}
		var began int64
		r.Rec.Last(func(rec *history.History) { began, _ = rec.Mark(faultsMark) })
		for _, x := range t.Reactions {
			x.Check.Window = engine.Window(x.Claim+" from", x.Claim+" to")
			r.Rec.Event(history.Event{Kind: "mark", Name: x.Check.Window.From, At: began + int64(x.From)})
			r.Rec.Event(history.Event{Kind: "mark", Name: x.Check.Window.To, At: began + int64(x.To)})
			h.claims = append(h.claims, engine.Claim(x.Claim, x.Text, x.Check))
		}
		return nil
	})
}
