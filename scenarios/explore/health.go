package explore

import (
	"context"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/scenarios/workload/sampler"
)

const (
	// healthLoad is the workload that judges how the health endpoints react to a fault.
	healthLoad = "health"
	// healthFaults is long enough for a node to notice a fault, and for some polls after that.
	healthFaults = 10 * time.Second
	faultsMark   = "faults begin"
)

// A reaction is what some nodes must answer on a health endpoint for a while.
type reaction struct {
	Claim, Text string
	Check       check.HealthCheck
	From, To    time.Duration // since the faults began
}

func health() load {
	var claims []reports.Claim
	read := engine.Do("read how the nodes had to react", func(_ context.Context, r *engine.Run) error {
		t, err := readTold()
		if err != nil {
			return err
		}
		var began int64
		r.Rec.Last(func(h *history.History) { began, _ = h.Mark(faultsMark) })
		for _, x := range t.Reactions {
			x.Check.Window = engine.Window(x.Claim+" from", x.Claim+" to")
			r.Rec.Event(history.Event{Kind: "mark", Name: x.Check.Window.From, At: began + int64(x.From)})
			r.Rec.Event(history.Event{Kind: "mark", Name: x.Check.Window.To, At: began + int64(x.To)})
			claims = append(claims, engine.Claim(x.Claim, x.Text, x.Check))
		}
		return nil
	})
	return load{name: healthLoad, outage: healthFaults, clients: []workload.Workload{&sampler.Health{Hz: 10}},
		after: []engine.Step{read}, moreClaims: func() []reports.Claim { return claims }}
}
