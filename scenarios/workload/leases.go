package workload

import (
	"context"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/workload/pace"
)

const (
	leaseRate     = 1 // writes a second and client, at any density: a lease that is renewed less often expires
	leaseRenewals = 8
)

// leases is clients that each take a key of a bucket with a TTL, renew it by compare-and-set, and then let it
// expire. A client whose write fails gives its lease up. No key is used again.
type leases struct {
	bucket string
	Group
}

func (w *leases) Name() string { return "leases in " + w.bucket }

func (w *leases) Setup(ctx context.Context, e *Env) error {
	return w.Connect(ctx, e, "lease", len(e.Nodes()))
}

func (w *leases) Run(ctx context.Context, e *Env) error {
	return w.Each(ctx, e, func(c *Client, _ int) int {
		var last history.Op
		return pace.Closed(ctx, pace.New(leaseRate), func(n int) {
			op := history.Op{Kind: history.Create, Target: w.bucket, Key: c.value(n), Value: c.value(n)}
			if last.Outcome == history.OK && n%leaseRenewals > 0 {
				op.Kind, op.Key, op.Prev = history.Update, last.Key, last.Seq
			}
			c.Do(ctx, &op, opTimeout, func(ctx context.Context) error { return c.kvOp(ctx, w.bucket, &op) })
			last = op
		})
	})
}
