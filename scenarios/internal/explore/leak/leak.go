// Package leak checks that servers release their goroutines and memory after the clients have disconnected and
// their streams have been deleted.
//
// [Check.MeasureBaseline] measures the idle cluster before the clients start. After the run, [Check.Teardown] deletes
// the clients' streams and waits for every node to return to that baseline. Goroutines are counted by their "job", the
// function that they were started to run, so that a failure names what leaked. The comparison is meaningful only if the
// cluster again has the same nodes and streams; otherwise the claim is reported as not checked.
package leak

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"path"
	"slices"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

const (
	// Claim is the id of the claim.
	Claim = "no-leak"
	// TeardownStepName names the step that deletes the streams, and its measurement.
	TeardownStepName = "release goroutines and memory"

	// The interval between polls doubles from firstPause to lastPause. The total exceeds the timeouts of
	// catch-ups and sources.
	firstPause, lastPause = 500 * time.Millisecond, 64 * time.Second
)

// A Check holds the leak check's state for one run. The zero value is ready to use.
type Check struct {
	baseline       *usage // the maximum over all nodes, because leadership moves; nil if unknown
	nodes          []cluster.NodeID
	initialStreams placement // the streams that existed before the clients started
	measured       bool      // Teardown completed its comparison
}

// MeasureBaseline returns the step that measures the nodes' goroutines and memory before the clients start.
func (c *Check) MeasureBaseline() engine.Step {
	return engine.Do("count goroutines and memory", func(ctx context.Context, r *engine.Run) error {
		level := usage{goroutines: map[string]int{}}
		for _, n := range r.Cluster.Nodes() {
			u, ok := goroutines(ctx, n)
			if !ok {
				return ctx.Err() // nil unless the run is over: without a baseline, the run continues unchecked
			}
			u.heap = heap(ctx, n)
			level.raiseTo(u)
		}
		c.baseline, c.nodes, c.initialStreams = &level, cluster.IDs(r.Cluster), placementOf(ctx, r.Cluster)
		return nil
	})
}

// Teardown returns the step that deletes the clients' streams, and waits until the nodes are back at the baseline.
//
// It records a measurement, which the claim of [Check.Claims] later checks. If no comparison is possible, it
// records nothing and the run continues.
func (c *Check) Teardown() engine.Step {
	return engine.Do(TeardownStepName, func(ctx context.Context, r *engine.Run) error {
		if c.baseline == nil || !slices.Equal(c.nodes, cluster.IDs(r.Cluster)) || !c.deleteStreams(ctx, r) {
			return ctx.Err()
		}
		leaked := c.awaitBaseline(ctx, r.Cluster.Nodes())
		if !allRunning(ctx, r.Cluster) { // the others keep dialling a dead node, whose exit another claim checks
			return ctx.Err()
		}
		c.measured = true
		r.Measure(TeardownStepName, leaked, map[string]any{check.FigureFailed: leaked != ""})
		return ctx.Err()
	})
}

// awaitBaseline polls each node until it has been at the baseline once. It returns "" if all nodes get there in time,
// and otherwise describes what one of the remaining nodes has leaked.
func (c *Check) awaitBaseline(ctx context.Context, nodes []cluster.Node) (leaked string) {
	aboveBaseline := slices.Clone(nodes)
	for pause := firstPause; len(aboveBaseline) > 0; pause *= 2 {
		if pause > lastPause || !await.Sleep(ctx, pause) {
			return leaked
		}
		aboveBaseline = slices.DeleteFunc(aboveBaseline, func(n cluster.Node) bool {
			excess := c.excess(ctx, n)
			if excess != "" {
				leaked = fmt.Sprintf("Without clients and their streams, %s has %s.", n.ID(), excess)
			}
			return excess == ""
		})
	}
	return ""
}

func allRunning(ctx context.Context, c cluster.Cluster) bool {
	return !slices.ContainsFunc(c.Nodes(), func(n cluster.Node) bool {
		s, err := n.State(ctx)
		return err == nil && !s.Running
	})
}

// Claims returns the no-leak claim. If Teardown could not compare, it returns none and marks leaks as not
// checked.
func (c *Check) Claims(r *engine.Run) []reports.Claim {
	if !c.measured {
		r.NotExamined("Resource leaks: the run ended early, changed or lost cluster members, or did not return to its " +
			"initial set of streams.")
		return nil
	}
	return []reports.Claim{engine.Claim(Claim, "Goroutines and memory return to their level from before the clients.",
		check.Measured{Names: []string{TeardownStepName}, Bounds: []check.Bound{check.AtMost(check.FigureFailed, 0)}})}
}

// placement maps each stream to the nodes that host it. Its keys have the form "ACCOUNT/STREAM".
type placement map[string][]cluster.NodeID

func placementOf(ctx context.Context, c cluster.Cluster) placement {
	p := placement{}
	for _, v := range observe.All(ctx, c) {
		for _, s := range v.Streams {
			p[s.Target] = append(p[s.Target], v.Node)
		}
	}
	return p
}

// deleteStreams deletes the clients' streams, and reports whether the remaining streams are placed as they were
// when the baseline was measured.
func (c *Check) deleteStreams(ctx context.Context, r *engine.Run) bool {
	now := placementOf(ctx, r.Cluster)
	err := r.Env.With(ctx, "teardown", func(client *workload.Client) error {
		for _, target := range slices.Sorted(maps.Keys(now)) {
			if c.initialStreams[target] == nil && client.JS.DeleteStream(ctx, path.Base(target)) == nil {
				delete(now, target)
			}
		}
		return nil
	})
	return err == nil && maps.EqualFunc(now, c.initialStreams, slices.Equal)
}

// excess describes what n holds above the baseline, or returns "". Measuring the heap needs an expensive garbage
// collection, so it is done only once the goroutines are back at the baseline.
func (c *Check) excess(ctx context.Context, n cluster.Node) string {
	u, ok := goroutines(ctx, n)
	if !ok {
		return "stopped answering"
	}
	// A server that keeps streams of its own, as membershipd does, runs a varying number of goroutines for their
	// consumers and blocks. Counting those would report false leaks.
	if len(c.initialStreams) > 0 {
		maps.DeleteFunc(u.goroutines, func(job string, _ int) bool { return transientJobs.MatchString(job) })
	}
	if u.excess(*c.baseline) == "" {
		u.heap = heap(ctx, n)
	}
	return u.excess(*c.baseline)
}

// goroutines counts the node's goroutines by job, from the stack dump on its monitoring port.
func goroutines(ctx context.Context, n cluster.Node) (_ usage, answered bool) {
	status, dump, err := observe.Get(ctx, n.Endpoints().Monitor+"/stacksz")
	return usage{goroutines: jobs(string(dump))}, err == nil && status == http.StatusOK
}

// A collector is a node whose backend can measure the live heap.
type collector interface {
	LiveHeap(context.Context) (bytes uint64, err error)
}

// heap returns the size of the node's live heap, or 0 if its backend cannot measure it.
func heap(ctx context.Context, n cluster.Node) (bytes uint64) {
	if c, ok := n.(collector); ok {
		bytes, _ = c.LiveHeap(ctx) // it fails only with ctx, which ends the run
	}
	return bytes
}
