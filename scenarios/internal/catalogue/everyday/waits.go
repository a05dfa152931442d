package everyday

import (
	"context"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/await"
)

// until waits for something in the record. The steps go on without it: a claim judges that.
func until(what string, within time.Duration, has func(h *history.History, waited check.Span) bool) engine.Step {
	return engine.Do("wait until "+what, func(ctx context.Context, r *engine.Run) error {
		ctx, cancel := context.WithTimeout(ctx, within)
		defer cancel()
		began := r.Rec.Now()
		for done := false; !done && await.Sleep(ctx, lookEvery); {
			waited := check.Span{From: began, To: r.Rec.Now()}
			r.Rec.Last(func(h *history.History) { done = has(h, waited) })
		}
		return nil
	})
}

// untilServed waits until each client has had another success. So no wait reaches into the next phase.
func untilServed() engine.Step {
	all := check.ClientGaps{Clients: []string{workload.StockPrefix, workload.OncePrefix, workload.PipelinePrefix}}
	return until("every client is served", recoverWithin, func(h *history.History, waited check.Span) bool {
		clients := all.Activity(h, waited)
		return !slices.ContainsFunc(clients, func(a *check.ClientActivity) bool { return a.Gap == waited })
	})
}

// untilObjectDeleted is for the claim about objects: in a short run, the seed may have drawn no deletion yet.
func untilObjectDeleted() engine.Step {
	const within = 5 * time.Minute // a simulation draws one in about a minute
	return until("an object is deleted", within, func(h *history.History, _ check.Span) bool {
		return slices.ContainsFunc(h.Ops, func(op history.Op) bool {
			return op.Target == files && op.Kind == history.Delete && op.Outcome == history.OK
		})
	})
}
