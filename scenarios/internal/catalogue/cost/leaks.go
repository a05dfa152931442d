package cost

import (
	"context"
	"slices"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/sut/base/await"
)

// This file looks for leaks. A round creates and removes many objects of one kind, such as consumers. What the
// nodes retain (goroutines, file descriptors and live heap; see retained.go) is measured before and after the
// round, and the rise per object must stay within a limit. A warm-up comes first, because pools and caches that
// fill once would otherwise look like a leak.
//
// For example, if 96 consumers come and go and the nodes then have 96 more goroutines, the rise is 1 per object,
// which exceeds the limit of 0.25.

const (
	maxRounds = 5

	// lingerTime is how long a node may keep an object after its removal. A node sweeps closed connections every 5 s.
	lingerTime   = 7 * time.Second
	pollInterval = 500 * time.Millisecond
)

// A churn describes how to create and remove one kind of object, and how much heap each object may leave behind.
type churn struct {
	name, what     string
	count          int         // objects per round; a multiple of clients
	warmUp         int         // objects before the first round; also a multiple of clients
	clients        int         // concurrent clients
	do             []operation // each client cycles through these
	maxHeapBytes   float64     // bytes that the cluster may retain per object
	cacheAllowance float64     // added to maxHeapBytes for a run without the cachesFilledNote note
}

var churns = []churn{
	{name: "leak-consumers", what: "consumers", count: 96, warmUp: 192, clients: 8,
		do: []operation{consumer, ephemeralConsumer}, maxHeapBytes: 2500, cacheAllowance: 2000},
	{name: "leak-streams", what: "streams", count: 96, warmUp: 96, clients: 8,
		do: []operation{stream(numReplicas), stream(1)}, maxHeapBytes: 4500},
	{name: "leak-users", what: "users", count: 128, warmUp: 16, clients: 2, do: []operation{user}, maxHeapBytes: 4500},
	{name: "leak-connections", what: "connections", count: 480, warmUp: 16, clients: 4, do: []operation{connection},
		maxHeapBytes: 1500},
}

// cachesFilledNote is the name of the note that ends the warm-up. Runs of releases up to 0.6.0 do not have it; their
// first round also filled the caches.
const cachesFilledNote = "the warm-up has filled the caches"

// forRun returns c with the heap limit that applies to the run, which is higher without the [cachesFilledNote]
// note.
func (c churn) forRun(r *engine.Run) churn {
	r.Rec.Last(func(h *history.History) { // the history as recorded so far
		if !slices.ContainsFunc(h.Events, func(e history.Event) bool { return e.Name == cachesFilledNote }) {
			c.maxHeapBytes += c.cacheAllowance
		}
	})
	return c
}

// limits returns the allowed rise per object. Other cost limits also allow a ratio to the reference build, the
// build that a run is compared with. These do not, because a leak in that build does not make a leak acceptable.
func (c churn) limits() check.Cost {
	const bufferBytes = 6e6 // per round, for the server's transient buffers
	return check.Cost{Work: c.name, Limits: []check.CostLimit{
		{Figure: goroutines, Margin: 0.25},
		{Figure: descriptors, Margin: 0.25},
		{Figure: smallHeap, Margin: c.maxHeapBytes},
		{Figure: wholeHeap, Margin: c.maxHeapBytes + bufferBytes/float64(c.count)},
	}}
}

// A leakSearch runs the rounds on a separate cluster. On the main cluster, messages from the other cost
// measurements could be freed at any time and distort the heap, and the file system that counts syncs is slow to
// create streams.
type leakSearch struct {
	*testCluster

	lingerEndsAt time.Time // when the last round's objects must be gone
	lastRetained figures   // retained after the last round; nil if unknown
}

func (l *leakSearch) start(ctx context.Context, r *engine.Run) (err error) {
	spec := r.Cluster.Spec()
	spec.PowerFS, spec.FileSystem = false, "" // use an ordinary file system; see leakSearch
	l.testCluster, err = startCluster(ctx, r, "rounds", spec)
	return err
}

// warmUp fills the pools and tables that a node keeps once it has seen each kind of object. JetStream's take about
// two rounds to fill.
func (l *leakSearch) warmUp(ctx context.Context, r *engine.Run) error {
	if err := l.prepare(ctx, r); err != nil {
		return err
	}
	for _, c := range churns {
		if err := l.createAndRemove(ctx, c, c.warmUp); err != nil {
			r.Note("the warm-up with "+c.what+" failed", err.Error()) // a persistent error also fails the rounds
		}
	}
	r.Note(cachesFilledNote, "")
	held, err := l.readRetained(ctx)
	if err != nil {
		return err
	}
	noteMissing(r, held, descriptors) // tell the user if file descriptors cannot be counted
	return nil
}

// wrapSteps surrounds steps with a leak measurement. One round runs before the steps, and its rise per object is
// recorded after them. Further rounds follow while the rise is above a limit.
func (l *leakSearch) wrapSteps(c churn, steps []engine.Step) []engine.Step {
	var before figures // retained before a round that is not measured yet; otherwise nil
	firstRound := engine.Do("create and remove "+c.what, func(ctx context.Context, r *engine.Run) (err error) {
		if before, err = l.round(ctx, c); err != nil {
			r.Note("the first round with "+c.what+" failed", err.Error())
		}
		return nil
	})
	measure := engine.Do("measure what is left of the "+c.what, func(ctx context.Context, r *engine.Run) error {
		// The first result of the callback would be the reference build's figures, which these limits do not use.
		return measureRepeatedly(r, c.limits(), 1, maxRounds, func() (_, rise figures, err error) {
			if before == nil {
				if before, err = l.round(ctx, c); err != nil {
					return nil, nil, err
				}
			}
			rise, err = l.measureRise(ctx, c, before)
			before = nil
			return nil, rise, err
		})
	})
	return slices.Concat([]engine.Step{firstRound}, steps, []engine.Step{measure})
}

// round runs one round, and returns what the nodes retained before it.
func (l *leakSearch) round(ctx context.Context, c churn) (before figures, err error) {
	before, l.lastRetained = l.lastRetained, nil
	if before == nil {
		await.Sleep(ctx, time.Until(l.lingerEndsAt))
		if before, err = l.readRetained(ctx); err != nil {
			return nil, err
		}
	}
	if err := l.createAndRemove(ctx, c, c.count); err != nil {
		return nil, err
	}
	return before, nil
}

// createAndRemove creates and removes the given number of objects, spread over c's clients.
func (l *leakSearch) createAndRemove(ctx context.Context, c churn, objects int) error {
	defer func() { l.lingerEndsAt = time.Now().Add(lingerTime) }()
	return await.Each(c.clients, func(int) error {
		for i := range objects / c.clients {
			if err := c.do[i%len(c.do)].once(ctx, l.testCluster); err != nil {
				return err
			}
		}
		return nil
	})
}

// measureRise returns how much more the nodes retain than before, per object. It polls until the rise is within
// half of the limits, or until lingerTime has passed since the round.
func (l *leakSearch) measureRise(ctx context.Context, c churn, before figures) (rise figures, err error) {
	above := func(limit check.CostLimit) bool { return rise[limit.Figure] > limit.Margin/2 }
	for {
		isFinal := time.Now().After(l.lingerEndsAt)
		if l.lastRetained, err = l.readRetained(ctx); err != nil {
			return nil, err
		}
		// rise = (last - before) / count, for each figure.
		rise = figures{}
		rise.add(l.lastRetained, 1/float64(c.count))
		rise.add(before, -1/float64(c.count))
		if isFinal || !slices.ContainsFunc(c.limits().Limits, above) {
			return rise, nil
		}
		await.Sleep(ctx, pollInterval) // if ctx is cancelled, the next read fails
	}
}
