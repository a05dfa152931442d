package workload_test

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

func setUp(ctx context.Context, t *testing.T, b *testbed, ws ...workload.Workload) {
	t.Helper()
	for _, w := range ws {
		t.Cleanup(w.Close)
		if err := w.Setup(ctx, b.env); err != nil {
			t.Fatalf("set up %s: %v", w.Name(), err)
		}
	}
}

// run attempts workloads while during acts on the cluster.
func run(ctx context.Context, t *testing.T, b *testbed, ws []workload.Workload, during func()) {
	t.Helper()
	running, stop := context.WithCancel(ctx)
	errs := make([]error, len(ws))
	var wg sync.WaitGroup
	for i, w := range ws {
		wg.Go(func() { errs[i] = w.Run(running, b.env) })
	}
	during()
	stop()
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		t.Fatalf("run the workloads: %v", err)
	}
}

func (b *testbed) drain(ctx context.Context, t *testing.T, ws []workload.Workload) *history.History {
	t.Helper()
	for _, w := range ws {
		if err := w.Drain(ctx, b.env); err != nil {
			t.Errorf("read %s back: %v", w.Name(), err)
		}
	}
	return b.history(t)
}

// awaitOK waits until n more operations of a kind have succeeded.
func (b *testbed) awaitOK(ctx context.Context, t *testing.T, kind history.Kind, n int) {
	t.Helper()
	n += b.ops(kind, history.OK)
	eventually(ctx, t, "more "+string(kind)+" operations", func() bool { return b.ops(kind, history.OK) >= n })
}

// Without a quorum no write is acknowledged, every operation returns within its timeout, and no
// outcome claims more than it can.
func TestWithoutQuorum(t *testing.T) {
	t.Parallel()
	ctx, b := newTestbed(t, 3)
	if err := b.Nodes()[1].Start(ctx); err != nil {
		t.Fatal(err)
	}
	ws := []workload.Workload{&workload.Streams{Rate: 20, Timeout: time.Second}, &workload.KV{Rate: 20}}
	for _, w := range ws {
		defer w.Close()
		setup, cancel := context.WithTimeout(ctx, time.Second)
		if err := w.Setup(setup, b.env); err == nil {
			t.Errorf("%s created a stream without a quorum", w.Name())
		}
		cancel()
	}
	run(ctx, t, b, ws, func() { eventually(ctx, t, "30 operations", func() bool { return b.ops("") >= 30 }) })
	refused := 0
	for _, o := range b.history(t).Ops {
		switch {
		case o.Outcome == history.OK:
			t.Errorf("acknowledged without a quorum: %+v", o)
		case o.Kind == history.Publish && o.Outcome == history.Failed && o.Err == "no-responders":
			refused++
		case o.Kind == history.Publish && (o.Outcome != history.Unknown || o.Err != "timeout"): // the node may be busy
			t.Errorf("got %+v, want no-responders or a timeout", o)
		case o.Complete-o.Invoke > int64(15*time.Second):
			t.Errorf("an operation took longer than 15 s: %+v", o)
		}
	}
	if refused == 0 {
		t.Error("no publish was refused, want the error no-responders")
	}
}

// Without any node, operations fail for certain and at once. After a pause a workload writes new
// values: the stream would drop a repeated id.
func TestNotConnected(t *testing.T) {
	_, b := newTestbed(t, 3)
	w := &workload.Streams{Publishers: 2, Rate: 50}
	defer w.Close()
	setup, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if err := w.Setup(setup, b.env); err == nil {
		t.Error("the workload created a stream without a node")
	}
	for range 2 {
		ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
		if err := w.Run(ctx, b.env); err != nil {
			t.Error(err)
		}
		cancel()
	}
	attempts := map[string]int{} // by value
	for _, o := range b.history(t).Ops {
		if o.Outcome != history.Failed || o.Err != "not-connected" || o.Node != "" {
			t.Errorf("got %+v, want a failure for the reason not-connected", o)
		}
		attempts[o.Value]++
	}
	if len(attempts) < 10 {
		t.Errorf("%d values were published, want at least 10", len(attempts))
	}
	for value, n := range attempts {
		if n > 3 {
			t.Errorf("%s was published %d times, want at most 3 attempts", value, n)
		}
	}
}

// A paused node does not answer: operations in flight have an unknown outcome, and their clients go
// on.
func TestPausedNode(t *testing.T) {
	t.Parallel()
	ctx, b := newTestbed(t, 1)
	b.start(ctx, t)
	ws := []workload.Workload{&workload.Streams{Publishers: 2, Timeout: 700 * time.Millisecond}}
	setUp(ctx, t, b, ws...)
	var paused int64
	run(ctx, t, b, ws, func() {
		b.awaitOK(ctx, t, history.Publish, 20)
		n := b.Nodes()[0]
		if err := n.Signal(ctx, cluster.SIGSTOP); err != nil {
			t.Fatal(err)
		}
		paused = b.rec.Now()
		eventually(ctx, t, "unknown outcomes", func() bool { return b.ops("", history.Unknown) >= 5 })
		if err := n.Signal(ctx, cluster.SIGCONT); err != nil {
			t.Fatal(err)
		}
		b.awaitOK(ctx, t, history.Publish, 20)
	})
	h := b.drain(ctx, t, ws)
	if r := check.Judge(check.StreamAccounting{Target: "ORDERS", MinAcked: 40}, h); r.Verdict != check.Pass {
		t.Errorf("stream accounting: got %s: %s, want pass", r.Verdict, r.Reason)
	}
	for _, o := range h.Ops {
		if o.Outcome == history.Unknown && (o.Err != "timeout" && o.Err != "disconnected" || o.Complete < paused) {
			t.Errorf("got %+v, want a timeout or a disconnect after the pause at %d", o, paused)
		}
	}
}

func TestPublishersStopRetryingInALongOutage(t *testing.T) {
	t.Parallel()
	ctx, b := newTestbed(t, 1)
	node := b.env.Cluster.Nodes()[0]
	b.start(ctx, t, node)
	ws := []workload.Workload{&workload.Streams{Publishers: 1, Rate: 40, SparesOutages: true}}
	setUp(ctx, t, b, ws...)
	const late = int64(2 * time.Second) // after the first refused attempt
	var early, afterLate map[string]int // attempts by message, divided by the time of the first one
	countAttempts := func(h *history.History) {
		early, afterLate = map[string]int{}, map[string]int{}
		var outageAt int64
		for _, op := range h.Ops {
			if op.Outcome != history.Failed {
				continue
			}
			outageAt = cmp.Or(outageAt, op.Invoke)
			if early[op.Value] > 0 || op.Invoke < outageAt+late {
				early[op.Value]++
			} else {
				afterLate[op.Value]++
			}
		}
	}
	run(ctx, t, b, ws, func() {
		b.awaitOK(ctx, t, history.Publish, 1)
		kill(ctx, t, node)
		eventually(ctx, t, "messages late in the outage", func() bool {
			b.env.Recorder.Last(countAttempts)
			return len(afterLate) >= 40
		})
	})
	most := func(attempts map[string]int) int { return slices.Max(slices.Collect(maps.Values(attempts))) }
	if most(early) < 2 || most(afterLate) != 1 {
		t.Errorf("messages had up to %d attempts early in the outage and %d later; want several, and then 1", most(early),
			most(afterLate))
	}
}
