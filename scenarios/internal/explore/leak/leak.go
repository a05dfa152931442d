// Package leak checks that servers release their goroutines and memory after the clients have disconnected and
// their streams have been deleted.
//
// [Check.Level] measures the idle cluster before the clients start. After the run, [Check.Teardown] deletes the
// clients' streams and waits for every node to return to that level. Goroutines are counted by their "job", the
// function that they were started to run, so that a failure names what leaked. The comparison is meaningful
// only if the cluster again has the same nodes and streams; otherwise the claim is reported as not checked.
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
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

const (
	// Claim is the id of the claim.
	Claim = "no-leak"
	// Teardown names the step that deletes the streams, and its measurement.
	Teardown = "release goroutines and memory"

	// The interval between polls doubles from firstPause to lastPause. The total exceeds the timeouts of
	// catch-ups and sources.
	firstPause, lastPause = 500 * time.Millisecond, 64 * time.Second
)

// A Check holds the leak check's state for one run. The zero value is ready to use.
type Check struct {
	level    *usage // the maximum over all nodes, because leadership moves; nil if unknown
	nodes    []cluster.NodeID
	own      placement // the streams that existed before the clients started
	measured bool      // Teardown completed its comparison
}

// Level returns the step that measures the nodes' goroutines and memory before the clients start.
func (c *Check) Level() engine.Step {
	return engine.Do("count goroutines and memory", func(ctx context.Context, r *engine.Run) error {
		level := usage{goroutines: map[string]int{}}
		for _, n := range r.Cluster.Nodes() {
			u, ok := goroutines(ctx, n)
			if !ok {
				return ctx.Err()
			}
			u.heap = heap(ctx, n)
			level.raise(u)
		}
		c.level, c.nodes, c.own = &level, cluster.IDs(r.Cluster), placementOf(ctx, r.Cluster)
		return nil
	})
}

// Teardown returns the step that deletes the clients' streams, and waits until the nodes are back at the level.
func (c *Check) Teardown() engine.Step {
	return engine.Do(Teardown, func(ctx context.Context, r *engine.Run) error {
		if c.level == nil || !slices.Equal(c.nodes, cluster.IDs(r.Cluster)) || !c.deleteStreams(ctx, r) {
			return ctx.Err()
		}
		why, left := "", slices.Clone(r.Cluster.Nodes())
		for pause := firstPause; len(left) > 0 && pause <= lastPause && await.Sleep(ctx, pause); pause *= 2 {
			left = slices.DeleteFunc(left, func(n cluster.Node) bool {
				holds := c.excess(ctx, n)
				if holds != "" {
					why = fmt.Sprintf("Without clients and their streams, %s has %s.", n.ID(), holds)
				}
				return holds == ""
			})
		}
		if !allRun(ctx, r.Cluster) { // the others keep dialling a dead node, whose exit another claim checks
			return ctx.Err()
		}
		if c.measured = true; len(left) == 0 {
			why = ""
		}
		r.Measure(Teardown, why, map[string]any{check.FigureFailed: why != ""})
		return ctx.Err()
	})
}

func allRun(ctx context.Context, c cluster.Cluster) bool {
	return !slices.ContainsFunc(c.Nodes(), func(n cluster.Node) bool {
		s, err := n.State(ctx)
		return err == nil && !s.Running
	})
}

// Claims returns the no-leak claim. If Teardown could not compare, it returns none and marks leaks as not
// checked.
func (c *Check) Claims(r *engine.Run) []reports.Claim {
	if !c.measured {
		r.NotExamined("Leaks, in a run that ends early, changes or loses members, or does not get back to its " +
			"first streams.")
		return nil
	}
	return []reports.Claim{engine.Claim(Claim, "Goroutines and memory return to their level from before the clients.",
		check.Measured{Names: []string{Teardown}, Bounds: []check.Bound{check.AtMost(check.FigureFailed, 0)}})}
}

// placement maps each stream to the nodes that host it.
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
// when the level was measured.
func (c *Check) deleteStreams(ctx context.Context, r *engine.Run) bool {
	now := placementOf(ctx, r.Cluster)
	err := r.Env.With(ctx, "teardown", func(client *workload.Client) error {
		for _, target := range slices.Sorted(maps.Keys(now)) {
			if c.own[target] == nil && client.JS.DeleteStream(ctx, path.Base(target)) == nil {
				delete(now, target)
			}
		}
		return nil
	})
	return err == nil && maps.EqualFunc(now, c.own, slices.Equal)
}

// excess describes what n holds above the level, or returns "". Measuring the heap needs an expensive garbage
// collection, so it is done only once the goroutines are back at the level.
func (c *Check) excess(ctx context.Context, n cluster.Node) string {
	u, ok := goroutines(ctx, n)
	if !ok {
		return "stopped answering"
	}
	if len(c.own) > 0 {
		maps.DeleteFunc(u.goroutines, func(job string, _ int) bool { return transientJobs.MatchString(job) })
	}
	if u.excess(*c.level) == "" {
		u.heap = heap(ctx, n)
	}
	return u.excess(*c.level)
}

func goroutines(ctx context.Context, n cluster.Node) (_ usage, answered bool) {
	status, dump, err := observe.Get(ctx, n.Endpoints().Monitor+"/stacksz")
	return usage{goroutines: jobs(string(dump))}, err == nil && status == http.StatusOK
}

// A collector is a node whose backend can measure the live heap.
type collector interface {
	LiveHeap(context.Context) (bytes uint64, err error)
}

func heap(ctx context.Context, n cluster.Node) (bytes uint64) {
	if c, ok := n.(collector); ok {
		bytes, _ = c.LiveHeap(ctx) // it fails only with ctx, which ends the run
	}
	return bytes
}
