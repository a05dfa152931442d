package membershipd

import (
	"context"
	"sync/atomic"
	"testing"
)

// countdown is a context that ends when it has been asked a number of times.
type countdown struct {
	context.Context
	cancel context.CancelFunc
	left   atomic.Int32
}

func (c *countdown) Err() error {
	if c.left.Add(-1) < 0 {
		c.cancel()
	}
	return c.Context.Err()
}

// SIGTERM is no failure, also while the node reads its store.
func TestStopDuringTheStartIsNoError(t *testing.T) {
	t.Parallel()
	c := newInProcess(t, nil)
	c.startAll()
	c.stop(1)
	for _, asked := range []int32{0, 1, 2, 4, 8} { // the store has more blocks than that
		d, err := newTestNode(c.confs[1])
		if err != nil {
			t.Fatal(err)
		}
		ctx := &countdown{}
		ctx.Context, ctx.cancel = context.WithCancel(t.Context())
		ctx.left.Store(asked)
		if err := d.Run(ctx); err != nil {
			t.Errorf("stopped after %d looks at the context: %v", asked, err)
		}
	}
	c.start(1)
	c.ready(0, 1, 2)
}
