package waitfor

import (
	"context"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/verb"
)

// minimums are the successful operations that a claim about a stream or bucket needs.
type minimums struct {
	Target     string `json:"target"`
	MinOps     int    `json:"min_ops"`
	MinAcked   int    `json:"min_acked"`
	MinChanges int    `json:"min_changes"`
	MinRepeats int    `json:"min_repeats"`
	MinKeys    int    `json:"min_keys"`
	Keys       int    `json:"keys"`

	StaleSeconds float64 `json:"stale_seconds"` // reads that may be stale do not count
}

// Traffic waits until the clients have done as much as the claims about the whole run need. The
// faster a cluster recovers, the less they have done by the last fault.
func Traffic() engine.Step {
	return engine.Do("wait for enough traffic", func(ctx context.Context, r *engine.Run) error {
		return wait(ctx, r, func(c claim) bool { return c.Window == check.Window{} }, claim.hasTraffic)
	}).As(engine.StepSpec{Verb: verb.WaitEvidence})
}

func (c claim) hasTraffic(h history.History) bool {
	switch {
	case c.by(check.Preconditions{}, check.HealthTruth{}, check.Effect{}):
		code := c.judge(h).Code
		return code != check.CodeTooFewOps && code != check.CodeTooFewAfter && code != check.CodeTooFewSamples
	case c.by(check.StreamAccounting{}, check.Deduplication{}, check.Appends{}, check.WorkQueue{},
		check.KVLinearizable{}, check.KVDurable{}, check.Audited{}): // most of them judge nothing before the read-back
		return c.reachedBy(h.Ops)
	}
	return true
}

func (m minimums) reachedBy(ops []history.Op) bool {
	ok, repeats, values, keys := 0, 0, map[string]bool{}, map[string]bool{}
	for i := range ops {
		op := &ops[i]
		if op.Target != m.Target || op.Outcome != history.OK {
			continue
		}
		switch op.Kind {
		case history.Get:
			if m.StaleSeconds == 0 {
				ok++
			}
		case history.Publish, history.Append, history.Put, history.Create, history.Update:
			ok++
			if values[op.Value] {
				repeats++
			}
			values[op.Value], keys[op.Key] = true, true
		}
	}
	return ok >= m.MinOps && len(values) >= max(m.MinAcked, m.MinChanges) && repeats >= m.MinRepeats &&
		len(keys) >= max(m.MinKeys, m.Keys)
}
