package cost

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/await"
)

// A cluster does most of its own work once a second. Passes are much shorter, so the median pass has none of it.
const (
	leastPasses, mostPasses = 5, 25
	passLimit               = time.Second // ends the pass of a very slow build

	mostIdlePasses = 3
	idleFor        = 5 * time.Second
)

// limits are wider where batching or elections move the counts. The margins cover what a cluster does by itself
// during a pass.
func (w work) limits() check.Cost {
	steady, loose, timed, batches := 1.2, 1.5, 2.0, 1.0
	switch {
	case w.idle(): // both clusters rest during the same seconds
		steady, timed, batches = 1.3, 1.6, 2
	case w.varies:
		steady, loose, batches = 1.6, 2, 4
	}
	n := float64(w.count)
	c := check.Cost{Work: w.name, Limits: []check.CostLimit{
		{Figure: syncs, Ratio: steady, Margin: 2 * batches / n},
		{Figure: fileCalls, Ratio: steady, Margin: 40 * batches / n},
		{Figure: diskBytes, Ratio: steady, Margin: 2e3 / n},
		{Figure: syscalls, Ratio: loose, Margin: 50 / n},
		{Figure: writtenBytes, Ratio: steady, Margin: 5e3 / n},
		{Figure: allocations, Ratio: steady, Margin: 1800 / n},
		{Figure: allocatedBytes, Ratio: loose, Margin: 300e3 / n},
	}}
	if w.needsUsers { // it is not timed
		return c
	}
	c.Limits = append(c.Limits, check.CostLimit{Figure: processor, Ratio: timed, Margin: 3e3 / n})
	if !w.idle() {
		c.Limits = append(c.Limits, check.CostLimit{Figure: latency, Ratio: timed, Margin: 100})
	}
	return c
}

func (t *trial) prepareBoth(ctx context.Context, r *engine.Run) error {
	t.build = &site{Cluster: r.Cluster}
	for _, s := range t.sites() {
		if err := s.prepare(ctx, r); err != nil {
			return s.blame(err)
		}
	}
	used, err := t.build.used(ctx)
	if err == nil {
		noteMissing(r, used, syncs, fileCalls, diskBytes, syscalls, writtenBytes, processor)
	}
	return err
}

func (t *trial) compare(w work) engine.Step {
	return engine.Do("measure "+w.unit, func(ctx context.Context, r *engine.Run) error {
		if w.needsUsers && t.reference != nil {
			if err := w.do.once(ctx, t.reference); err != nil { // 0.1.0 deletes none
				r.Note(notCounted, w.name)
				r.NotExamined("The cost of " + w.unit + ": " + t.reference.blame(err).Error())
			}
		}
		if len(counted(r, w.limits()).Limits) == 0 {
			return nil
		}
		least, most := leastPasses, mostPasses
		if w.idle() {
			least, most = 1, mostIdlePasses
		}
		return repeat(r, w.limits(), least, most, func() (before, now figures, _ error) {
			switch each, err := w.pass(ctx, t.sites()); {
			case err != nil:
				return nil, nil, err
			case t.reference == nil:
				return t.recorded.expected(w.name, t.build.idle, each[0][elapsed]), each[0], nil
			default:
				return each[1], each[0], nil
			}
		})
	})
}

// pass returns what each site uses for one operation.
func (w work) pass(ctx context.Context, sites []*site) (each []figures, err error) {
	for _, s := range sites {
		if err := s.gatherLeaders(ctx); err != nil {
			return nil, s.blame(err)
		}
	}
	first, err := usedBy(ctx, sites)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	waits, err := w.inTurn(ctx, sites)
	if err != nil {
		return nil, err
	}
	last, err := usedBy(ctx, sites)
	if err != nil {
		return nil, err
	}
	seconds := time.Since(began).Seconds()
	for i, s := range sites {
		last[i].add(first[i], -1)
		if w.idle() {
			s.idle = figures{}
			s.idle.add(last[i], 1/seconds)
			each = append(each, s.idle)
		} else {
			each = append(each, perOperation(last[i], seconds, waits[i]))
		}
	}
	return each, nil
}

func usedBy(ctx context.Context, sites []*site) ([]figures, error) {
	each := make([]figures, len(sites))
	return each, await.Each(len(sites), func(i int) (err error) {
		each[i], err = sites[i].used(ctx)
		return sites[i].blame(err)
	})
}

// inTurn changes the site after every operation, so that a busy machine slows all alike.
func (w work) inTurn(ctx context.Context, sites []*site) ([][]time.Duration, error) {
	if w.idle() {
		await.Sleep(ctx, idleFor)
		return nil, ctx.Err()
	}
	waits := make([][]time.Duration, len(sites))
	for n, began := 0, time.Now(); n < w.count && time.Since(began) < passLimit; n++ {
		for i, s := range sites {
			asked := time.Now()
			if err := w.do.once(ctx, s); err != nil {
				return nil, s.blame(err)
			}
			waits[i] = append(waits[i], time.Since(asked))
		}
	}
	return waits, nil
}

// perOperation takes the lower quartile as the latency: those operations did not wait for a processor.
func perOperation(used figures, seconds float64, waits []time.Duration) figures {
	timed := waits[min(1, len(waits)-1):] // the first site begins after a rest, and the second does not
	slices.Sort(timed)
	each := figures{latency: float64(timed[len(timed)/4].Microseconds())}
	each.add(used, 1/float64(len(waits)))
	each[elapsed] = seconds / float64(len(waits))
	return each
}

// blame names the build in an error; nil stays nil.
func (s *site) blame(err error) error {
	if err == nil {
		return nil
	}
	b := s.Spec().Build
	return fmt.Errorf("%s %s: %w", b.Kind, b.Version, err)
}
