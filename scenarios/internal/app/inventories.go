package app

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/internal/app/tap"
	"github.com/unibus/unibus/scenarios/internal/base/inventory"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/base/await"
)

// This file takes periodic inventories (see package inventory) of the streams that the application
// publishes to. It also remembers each stream's last configuration, so that [Runner.recordMissingStreams]
// can describe a stream that is gone at the end of the run.
//
// An inventory records which sequences a stream holds at one moment. A scope is the cluster or node that an
// application connects to. Traffic is the history's record of the application's NATS activity.

// takeInventories takes inventories until ctx is done, from each scope that instances connect to.
func (g *Runner) takeInventories(ctx context.Context, e *workload.Env) error {
	places := g.scopes()
	return await.Each(len(places), func(i int) error { return g.inventories.run(ctx, e.In(places[i])) })
}

// inventoryTaker tracks the streams that have acknowledged one of the application's publishes.
type inventoryTaker struct {
	mu      sync.Mutex
	scanned int               // number of traffic entries already searched for streams
	configs map[string]string // stream name -> last configuration seen; "" until the stream is found
}

// run takes inventories until ctx is done. It does not connect until there is a stream to inspect,
// because the account may have a low connection limit.
func (s *inventoryTaker) run(ctx context.Context, e *workload.Env) error {
	if !await.Until(ctx, inventory.Interval, func() bool { return len(s.streams(e.Recorder)) > 0 }) {
		return nil
	}
	return e.With(context.WithoutCancel(ctx), "app-observer", func(c *workload.Client) error {
		for ctx.Err() == nil {
			var round sync.WaitGroup
			for _, name := range s.streams(e.Recorder) {
				round.Go(func() { s.take(ctx, c, e.Recorder, name) })
			}
			round.Wait()
			await.Sleep(ctx, inventory.Interval)
		}
		return nil
	})
}

func (s *inventoryTaker) take(ctx context.Context, c *workload.Client, rec *history.Recorder, name string) {
	if info := inventory.Take(ctx, c.JS, rec, name, name+targetSuffix); info != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.configs[name] = tap.StreamConfig(info)
	}
}

// streams scans the new traffic and returns the sorted names of all tracked streams.
func (s *inventoryTaker) streams(rec *history.Recorder) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.configs == nil {
		s.configs = map[string]string{}
	}
	traffic := snapshot(rec).Traffic
	for _, x := range traffic[s.scanned:] {
		if _, known := s.configs[x.Stream]; x.IsAcknowledged() && !known {
			s.configs[x.Stream] = ""
		}
	}
	s.scanned = len(traffic)
	return slices.Sorted(maps.Keys(s.configs))
}

// lastConfig returns the stream's last known configuration, or "" if the stream was never found.
func (s *inventoryTaker) lastConfig(name string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.configs[name]
}
