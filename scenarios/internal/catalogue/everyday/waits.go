package everyday

import (
	"context"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
)

// until returns a step that polls the history until reached returns true or within has passed. A timeout is not an
// error; the claims report whatever is missing.
func until(what string, within time.Duration, reached func(h *history.History, waited check.Span) bool) engine.Step {
	return engine.Do("wait until "+what, func(ctx context.Context, r *engine.Run) error {
		ctx, cancel := context.WithTimeout(ctx, within)
		defer cancel()
		began := r.Rec.Now()
		for done := false; !done && await.Sleep(ctx, pollInterval); {
			waited := check.Span{From: began, To: r.Rec.Now()}
			r.Rec.Last(func(h *history.History) { done = reached(h, waited) })
		}
		return nil
	})
}

// untilServed returns a step that waits until every client has had another success, so that no client's wait
// extends into the next phase.
func untilServed() engine.Step {
	all := check.ClientGaps{Clients: []string{workload.StockPrefix, workload.OncePrefix, workload.PipelinePrefix}}
	return until("every client is served", recoveryTimeout, func(h *history.History, waited check.Span) bool {
		clients := all.Activity(h, waited)
		// Gap is a client's longest time without a success. If it spans the whole wait, the client has not been served.
		return !slices.ContainsFunc(clients, func(a *check.ClientActivity) bool { return a.Gap == waited })
	})
}

// untilObjectDeleted returns a step that waits for a successful object deletion, which the claim "objects-intact"
// needs. The workload picks operations at random, so a short run may not have had one yet.
func untilObjectDeleted() engine.Step {
	const within = 5 * time.Minute // a simulated run deletes an object about once a minute
	return until("an object is deleted", within, func(h *history.History, _ check.Span) bool {
		return slices.ContainsFunc(h.Ops, func(op history.Op) bool {
			return op.Target == files && op.Kind == history.Delete && op.Outcome == history.OK
		})
	})
}
