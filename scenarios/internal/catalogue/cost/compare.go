package cost

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/base/await"
)

// This file compares the cost of each work on the build under test and on the reference build.
//
// A pass reads the usage counters of both clusters, runs the operation a number of times, reads the counters again
// and divides the difference by the number of operations. Two things keep noise out of the result. The operations
// alternate between the clusters, so a busy machine slows both equally. And passes are usually much shorter than
// the one-second period of most of a cluster's background work, so the median pass contains none of it.
//
// A work (work.go) is one kind of operation, such as a publish; the idle work performs none, and measures the
// background work. A figure (meter.go) is one measured quantity, such as syncs per operation. The reference build is
// the previous release. Without it, t.reference is nil and recorded counts take its place. A figure passes if it is at
// most Ratio times the reference value plus Margin: with 1 sync per publish on the reference, a ratio of 1.2 and a
// margin of 2/25, the limit is 1.28.

const (
	minPasses, maxPasses = 5, 25
	maxPassDuration      = time.Second // cuts short the pass of a very slow build

	maxIdlePasses = 3
	idleDuration  = 5 * time.Second
)

// limits returns how far each figure may exceed the reference build's. The ratios are wider where batching or
// elections affect the counts. The margins cover the cluster's background work during a pass, so they are divided
// by the number of operations.
func (w work) limits() check.Cost {
	var (
		stableRatio  = 1.2
		noisyRatio   = 1.5
		timeRatio    = 2.0
		marginFactor = 1.0
	)
	switch {
	case w.isIdle(): // both clusters are measured during the same seconds
		stableRatio = 1.3
		timeRatio = 1.6
		marginFactor = 2
	case w.hasVariableCost:
		stableRatio = 1.6
		noisyRatio = 2
		marginFactor = 4
	}
	// Each margin is an allowance for a whole pass, in the figure's unit: a count, bytes, or microseconds for times.
	// Only the margin for latency applies to a single operation.
	n := float64(w.count)
	c := check.Cost{Work: w.name, Limits: []check.CostLimit{
		{Figure: syncs, Ratio: stableRatio, Margin: 2 * marginFactor / n},
		{Figure: fileCalls, Ratio: stableRatio, Margin: 40 * marginFactor / n},
		{Figure: diskBytes, Ratio: stableRatio, Margin: 2e3 / n},
		{Figure: syscalls, Ratio: noisyRatio, Margin: 50 / n},
		{Figure: writtenBytes, Ratio: stableRatio, Margin: 5e3 / n},
		{Figure: allocations, Ratio: stableRatio, Margin: 1800 / n},
		{Figure: allocatedBytes, Ratio: noisyRatio, Margin: 300e3 / n},
	}}
	if w.needsUsers { // creating and deleting users has no limits on CPU time and latency
		return c
	}
	c.Limits = append(c.Limits, check.CostLimit{Figure: cpuTime, Ratio: timeRatio, Margin: 3e3 / n})
	if !w.isIdle() {
		c.Limits = append(c.Limits, check.CostLimit{Figure: latency, Ratio: timeRatio, Margin: 100})
	}
	return c
}

// prepareBoth prepares both clusters, and notes the figures that this machine cannot measure.
func (t *comparison) prepareBoth(ctx context.Context, r *engine.Run) error {
	t.build = &testCluster{Cluster: r.Cluster}
	for _, s := range t.clusters() {
		if err := s.prepare(ctx, r); err != nil {
			return s.wrapError(err)
		}
	}
	used, err := t.build.readUsage(ctx)
	if err != nil {
		return err
	}
	noteMissing(r, used, syncs, fileCalls, diskBytes, syscalls, writtenBytes, cpuTime)
	return nil
}

// compare returns a step that measures w on both clusters. If the reference build cannot run w, the step notes that
// and measures nothing.
func (t *comparison) compare(w work) engine.Step {
	return engine.Do("measure "+w.unit, func(ctx context.Context, r *engine.Run) error {
		// Try the operation once. If that fails, the note marks the work as not measurable, and withoutMissing then returns
		// no limits for it.
		if w.needsUsers && t.reference != nil {
			if err := w.do.once(ctx, t.reference); err != nil { // release 0.1.0 cannot delete users
				r.Note(notCountedNote, w.name)
				r.NotExamined("The cost of " + w.unit + ": " + t.reference.wrapError(err).Error())
			}
		}
		if len(withoutMissing(r, w.limits()).Limits) == 0 { // nothing about w can be compared in this run
			return nil
		}
		minCount, maxCount := minPasses, maxPasses
		if w.isIdle() {
			minCount, maxCount = 1, maxIdlePasses
		}
		return measureRepeatedly(r, w.limits(), minCount, maxCount, func() (reference, tested figures, _ error) {
			usage, err := w.pass(ctx, t.clusters())
			if err != nil {
				return nil, nil, err
			}
			tested = usage[0] // the build under test comes first, and then the reference
			if t.reference == nil {
				return t.recorded.expected(w.name, t.build.idleUsage, tested[elapsed]), tested, nil
			}
			return usage[1], tested, nil
		})
	})
}

// pass runs one pass of w and returns each cluster's usage per operation. For the idle work it returns the usage
// per second, which it also stores in the cluster's idleUsage.
func (w work) pass(ctx context.Context, clusters []*testCluster) (each []figures, err error) {
	for _, s := range clusters {
		// Move the leaders to a fixed node, so that the layout is the same in every pass and on both clusters.
		if err := s.gatherLeaders(ctx); err != nil {
			return nil, s.wrapError(err)
		}
	}
	first, err := usageOf(ctx, clusters)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	latencies, err := w.runInterleaved(ctx, clusters)
	if err != nil {
		return nil, err
	}
	last, err := usageOf(ctx, clusters)
	if err != nil {
		return nil, err
	}
	seconds := time.Since(began).Seconds()
	for i, s := range clusters {
		used := last[i]
		used.add(first[i], -1) // subtract the counters from before the pass
		if w.isIdle() {
			s.idleUsage = figures{}
			s.idleUsage.add(used, 1/seconds)
			each = append(each, s.idleUsage)
		} else {
			each = append(each, perOperation(used, seconds, latencies[i]))
		}
	}
	return each, nil
}

// usageOf reads the usage of all clusters in parallel.
func usageOf(ctx context.Context, clusters []*testCluster) ([]figures, error) {
	each := make([]figures, len(clusters))
	return each, await.Each(len(clusters), func(i int) (err error) {
		each[i], err = clusters[i].readUsage(ctx)
		return clusters[i].wrapError(err)
	})
}

// runInterleaved runs the operations of one pass and returns their latencies for each cluster. It switches clusters
// after every operation, so that a busy machine slows all of them equally.
func (w work) runInterleaved(ctx context.Context, clusters []*testCluster) ([][]time.Duration, error) {
	if w.isIdle() {
		await.Sleep(ctx, idleDuration)
		return nil, ctx.Err()
	}
	latencies := make([][]time.Duration, len(clusters))
	began := time.Now()
	for n := 0; n < w.count && time.Since(began) < maxPassDuration; n++ {
		for i, s := range clusters {
			sentAt := time.Now()
			if err := w.do.once(ctx, s); err != nil {
				return nil, s.wrapError(err)
			}
			latencies[i] = append(latencies[i], time.Since(sentAt))
		}
	}
	return latencies, nil
}

// perOperation divides the usage and duration of a pass by its number of operations, and adds the latency. It
// reports the lower quartile of the latencies, because the fastest operations are those that did not wait for a
// CPU.
func perOperation(used figures, seconds float64, latencies []time.Duration) figures {
	// Skip the first operation: on the first cluster it follows a pause, and on the second it does not.
	sorted := latencies[min(1, len(latencies)-1):]
	slices.Sort(sorted)
	each := figures{latency: float64(sorted[len(sorted)/4].Microseconds())}
	each.add(used, 1/float64(len(latencies)))
	each[elapsed] = seconds / float64(len(latencies))
	return each
}

// wrapError prefixes err with the kind and version of the cluster's build. It returns nil if err is nil.
func (s *testCluster) wrapError(err error) error {
	if err == nil {
		return nil
	}
	b := s.Spec().Build
	return fmt.Errorf("%s %s: %w", b.Kind, b.Version, err)
}
