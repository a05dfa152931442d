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
	"github.com/unibus/unibus/sut/await"
)

// takeInventories looks at the application's streams until ctx ends, from each place where it connects.
func (g *Guest) takeInventories(ctx context.Context, e *workload.Env) error {
	places := g.places()
	return await.Each(len(places), func(i int) error { return g.stock.run(ctx, e.In(places[i])) })
}

// stocktaker takes inventories of the streams that have acknowledged a publish of the application.
type stocktaker struct {
	mu      sync.Mutex
	read    int               // how much of the traffic configs covers
	configs map[string]string // the last one of each such stream; "" until it is found
}

// run goes on until ctx ends. It connects only when there is a stream: the account may have few connections.
func (s *stocktaker) run(ctx context.Context, e *workload.Env) error {
	if !await.Until(ctx, inventory.Every, func() bool { return len(s.streams(e.Recorder)) > 0 }) {
		return nil
	}
	return e.With(context.WithoutCancel(ctx), "app-observer", func(c *workload.Client) error {
		for ctx.Err() == nil {
			var round sync.WaitGroup
			for _, name := range s.streams(e.Recorder) {
				round.Go(func() { s.take(ctx, c, e.Recorder, name) })
			}
			round.Wait()
			await.Sleep(ctx, inventory.Every)
		}
		return nil
	})
}

func (s *stocktaker) take(ctx context.Context, c *workload.Client, rec *history.Recorder, name string) {
	if info := inventory.Take(ctx, c.JS, rec, name, name+targetSuffix); info != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.configs[name] = tap.StreamConfig(info)
	}
}

func (s *stocktaker) streams(rec *history.Recorder) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.configs == nil {
		s.configs = map[string]string{}
	}
	traffic := snapshot(rec).Traffic
	for _, x := range traffic[s.read:] {
		if _, known := s.configs[x.Stream]; x.IsAcknowledged() && !known {
			s.configs[x.Stream] = ""
		}
	}
	s.read = len(traffic)
	return slices.Sorted(maps.Keys(s.configs))
}

// lastConfig returns "" for a stream that was never found.
func (s *stocktaker) lastConfig(name string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.configs[name]
}
