package workload

import (
	"context"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/base/pace"
)

// This file generates traffic for testing locks that are built on a key-value bucket with a TTL. It only records the
// operations in the run's history, which the checkers examine afterwards.

const (
	leaseRate     = 1 // writes per second and client; not scaled with the load (Env.Density), or leases would expire
	leaseRenewals = 8 // writes per lease, including the first
)

// leases is a workload in which each client creates a key in a bucket with a TTL, renews it by compare-and-set, and
// then lets it expire. A client abandons its lease when a write fails. Keys are never reused.
type leases struct {
	bucket string
	Group  // the clients, one for each node
}

func (w *leases) Name() string { return "leases in " + w.bucket }

func (w *leases) Setup(ctx context.Context, e *Env) error {
	return w.Connect(ctx, e, "lease", len(e.Nodes()))
}

func (w *leases) Run(ctx context.Context, e *Env) error {
	return w.Each(ctx, e, func(c *Client, _ int) int {
		var last history.Op
		// Closed loop: each write waits for the previous one, whose revision it needs.
		return pace.Closed(ctx, pace.New(leaseRate), func(n int) {
			id := c.uniqueID(n)
			op := history.Op{Kind: history.Create, Target: w.bucket, Key: id, Value: id}
			if last.Outcome == history.OK && n%leaseRenewals > 0 {
				// Renew the current lease, expecting the revision of the last write.
				op.Kind, op.Key, op.Prev = history.Update, last.Key, last.Seq
			}
			// Do performs the operation, fills in its outcome, and records it.
			c.Do(ctx, &op, opTimeout, func(ctx context.Context) error { return c.kvOp(ctx, w.bucket, &op) })
			last = op
		})
	})
}
