package waitfor

import (
	"context"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
)

// A claim is a statement about the run that a checker verifies from the recorded history. Most checkers are
// inconclusive unless the history has a minimum number of operations. This file keeps the clients running until those
// minimums are met.

// minimums holds the numbers of successful operations that a claim about a stream or bucket needs. It is decoded
// from the checker's parameters. Checkers name the same minimum differently, and each sets only some of the fields.
// The type claim embeds it.
type minimums struct {
	Target     string `json:"target"`      // the stream or bucket
	MinOps     int    `json:"min_ops"`     // reads and writes
	MinAcked   int    `json:"min_acked"`   // distinct values written
	MinChanges int    `json:"min_changes"` // like MinAcked
	MinRepeats int    `json:"min_repeats"` // writes of a value that was written before
	MinKeys    int    `json:"min_keys"`    // distinct keys written
	Keys       int    `json:"keys"`        // like MinKeys

	StaleSeconds float64 `json:"stale_seconds"` // if set, reads may be stale and are not counted
}

// Traffic returns a step that waits until the clients have done enough operations for the claims about the whole
// run. The faster a cluster recovers, the fewer operations the clients have done by the end of the last fault.
func Traffic() engine.Step {
	return engine.Do("wait for enough traffic", func(ctx context.Context, r *engine.Run) error {
		coversWholeRun := func(c claim) bool { return c.Window == check.Window{} }
		return wait(ctx, r, coversWholeRun, claim.hasTraffic)
	}).As(engine.StepSpec{Verb: verb.WaitEvidence})
}

// hasTraffic reports whether h has enough operations for the claim.
func (c claim) hasTraffic(h history.History) bool {
	switch {
	case c.usesChecker(check.Preconditions{}, check.HealthTruth{}, check.Effect{}):
		// These checkers can run on an unfinished history, and say themselves if it is too short.
		code := c.evaluate(h).Code
		return code != check.CodeTooFewOps && code != check.CodeTooFewAfter && code != check.CodeTooFewSamples
	case c.usesChecker(check.StreamAccounting{}, check.Deduplication{}, check.Appends{}, check.WorkQueue{},
		check.KVLinearizable{}, check.KVDurable{}, check.Audited{}):
		// Most of these checkers give no result before the clients have read all data back at the end of the run, so
		// count the operations here.
		return c.reachedBy(h.Ops)
	}
	return true // no minimum is known for other checkers
}

// reachedBy reports whether the successful operations on m.Target meet all minimums.
func (m minimums) reachedBy(ops []history.Op) bool {
	var succeeded, duplicates int
	values, keys := map[string]bool{}, map[string]bool{}
	for i := range ops {
		op := &ops[i]
		if op.Target != m.Target || op.Outcome != history.OK {
			continue
		}
		switch op.Kind {
		case history.Get:
			if m.StaleSeconds == 0 {
				succeeded++
			}
		case history.Publish, history.Append, history.Put, history.Create, history.Update:
			succeeded++
			if values[op.Value] { // the same value was written again
				duplicates++
			}
			values[op.Value], keys[op.Key] = true, true
		}
	}
	return succeeded >= m.MinOps && len(values) >= max(m.MinAcked, m.MinChanges) && duplicates >= m.MinRepeats &&
		len(keys) >= max(m.MinKeys, m.Keys)
}
