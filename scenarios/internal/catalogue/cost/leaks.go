package cost

import (
	"context"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/await"
)

const (
	mostRounds = 5

	// lingers is how long a node may keep what was removed. It sweeps closed connections every 5 s.
	lingers   = 7 * time.Second
	lookEvery = 500 * time.Millisecond
)

// A churn creates and removes one kind of object.
type churn struct {
	name, what string
	count      int         // objects in a round; a multiple of clients
	warmUp     int         // objects before the first round; a multiple too
	clients    int         // at once
	do         []operation // in turn
	heap       float64     // bytes that the cluster may keep of each
	caches     float64     // more bytes, for a run without the note cachesFilled
}

var churns = []churn{
	{name: "leak-consumers", what: "consumers", count: 96, warmUp: 192, clients: 8,
		do: []operation{consumer, ephemeral}, heap: 2500, caches: 2000},
	{name: "leak-streams", what: "streams", count: 96, warmUp: 96, clients: 8,
		do: []operation{stream(replicated), stream(1)}, heap: 4500},
	{name: "leak-users", what: "users", count: 128, warmUp: 16, clients: 2, do: []operation{user}, heap: 4500},
	{name: "leak-connections", what: "connections", count: 480, warmUp: 16, clients: 4, do: []operation{connection},
		heap: 1500},
}

// cachesFilled names a note. Runs up to 0.6.0 lack it: their first round also fills the caches.
const cachesFilled = "the warm-up has filled the caches"

// asRecorded returns the churn by which a run is judged.
func (c churn) asRecorded(r *engine.Run) churn {
	r.Rec.Last(func(h *history.History) {
		if !slices.ContainsFunc(h.Events, func(e history.Event) bool { return e.Name == cachesFilled }) {
			c.heap += c.caches
		}
	})
	return c
}

// limits have no ratio: an earlier build's leak excuses none.
func (c churn) limits() check.Cost {
	return check.Cost{Work: c.name, Limits: []check.CostLimit{
		{Figure: goroutines, Margin: 0.25},
		{Figure: descriptors, Margin: 0.25},
		{Figure: smallHeap, Margin: c.heap},
		{Figure: wholeHeap, Margin: c.heap + 6e6/float64(c.count)},
	}}
}

// A leakSearch has a cluster of its own. The messages of the other work would leave its heap at any time, and the file
// system that counts syncs takes long to create a stream.
type leakSearch struct {
	*site

	settled time.Time // when the objects of the last round are gone
	last    figures   // the level after the last round; nil if it is unknown
}

func (l *leakSearch) start(ctx context.Context, r *engine.Run) (err error) {
	spec := r.Cluster.Spec()
	spec.PowerFS, spec.FileSystem = false, ""
	l.site, err = startSite(ctx, r, "rounds", spec)
	return err
}

// warmUp fills the pools and tables that a node keeps once it has seen such objects. Those of JetStream take about
// two rounds.
func (l *leakSearch) warmUp(ctx context.Context, r *engine.Run) error {
	if err := l.prepare(ctx, r); err != nil {
		return err
	}
	for _, c := range churns {
		if err := l.churn(ctx, c, c.warmUp); err != nil {
			r.Note("the warm-up with "+c.what+" failed", err.Error()) // a lasting error ends the rounds
		}
	}
	r.Note(cachesFilled, "")
	held, err := l.level(ctx)
	if err == nil {
		noteMissing(r, held, descriptors)
	}
	return err
}

// around makes a round before some steps. After them it records how much the level has risen, for each object.
func (l *leakSearch) around(c churn, steps []engine.Step) []engine.Step {
	var before figures // nil unless a round waits for its measurement
	first := engine.Do("create and remove "+c.what, func(ctx context.Context, r *engine.Run) (err error) {
		if before, err = l.round(ctx, c); err != nil {
			r.Note("the first round with "+c.what+" failed", err.Error())
		}
		return nil
	})
	more := engine.Do("measure what is left of the "+c.what, func(ctx context.Context, r *engine.Run) error {
		return repeat(r, c.limits(), 1, mostRounds, func() (_, rise figures, err error) {
			if before == nil {
				if before, err = l.round(ctx, c); err != nil {
					return nil, nil, err
				}
			}
			rise, err = l.settle(ctx, c, before)
			before = nil
			return nil, rise, err
		})
	})
	return slices.Concat([]engine.Step{first}, steps, []engine.Step{more})
}

// round returns the level before it.
func (l *leakSearch) round(ctx context.Context, c churn) (before figures, err error) {
	before, l.last = l.last, nil
	if before == nil {
		await.Sleep(ctx, time.Until(l.settled))
		if before, err = l.level(ctx); err != nil {
			return nil, err
		}
	}
	if err := l.churn(ctx, c, c.count); err != nil {
		return nil, err
	}
	return before, nil
}

func (l *leakSearch) churn(ctx context.Context, c churn, objects int) error {
	defer func() { l.settled = time.Now().Add(lingers) }()
	return await.Each(c.clients, func(int) error {
		for i := range objects / c.clients {
			if err := c.do[i%len(c.do)].once(ctx, l.site); err != nil {
				return err
			}
		}
		return nil
	})
}

// settle waits until the rise of the level is within half of the limits, or nothing may linger any more.
func (l *leakSearch) settle(ctx context.Context, c churn, before figures) (rise figures, err error) {
	above := func(limit check.CostLimit) bool { return rise[limit.Figure] > limit.Margin/2 }
	for {
		isFinal := time.Now().After(l.settled)
		if l.last, err = l.level(ctx); err != nil {
			return nil, err
		}
		rise = figures{}
		rise.add(l.last, 1/float64(c.count))
		rise.add(before, -1/float64(c.count))
		if isFinal || !slices.ContainsFunc(c.limits().Limits, above) {
			return rise, nil
		}
		await.Sleep(ctx, lookEvery) // the next look fails if ctx has ended
	}
}
