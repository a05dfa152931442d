package bench

import (
	"context"
	"fmt"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/unibus/unibus/scenarios/internal/bench/testbed"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

// This file measures what an idle node costs when it has many streams, for the rows "idle" and "streams" of 'chaos
// bench --at-size'. Each measurement compares membershipd with plain nats-server. A figure's Aim is the highest
// acceptable ratio between the two.

// idle measures the CPU usage of an idle node with empty streams.
func (t *sizeRun) idle(ctx context.Context) error {
	if !t.wants("idle") {
		return nil
	}
	streams := t.scaled(baseIdleStreams)
	t.Note("creating %d streams on each cluster", streams)
	// The session already has one stream.
	costs, err := t.measureIdle(ctx, "", func(s *session) error { return s.addStreams(ctx, streams-1) })
	for _, c := range costs {
		t.record(Figure{Name: "idle", Size: english.Plural(streams, "stream", ""), Unit: "% CPU", Aim: 1.3}, c.kind,
			100*c.cpuShare)
	}
	return err
}

// manyStreams measures the CPU usage, memory and memory growth of an idle node whose streams hold one message
// each.
func (t *sizeRun) manyStreams(ctx context.Context) error {
	if !t.wants("streams") {
		return nil
	}
	streams := t.scaled(baseUsedStreams)
	t.Note("creating %d streams on each cluster", streams)
	// fillSyncInterval is nats-server's default sync interval; syncing each message would make the setup too slow.
	costs, err := t.measureIdle(ctx, fillSyncInterval, func(s *session) error {
		err := s.addStreams(ctx, streams-1) // the session already has one stream
		js := s.streams[0]                  // the JetStream client of the first node
		for i := 0; i < streams-1 && err == nil; i++ {
			_, err = js.Publish(ctx, idleStream(i), nil)
		}
		return err
	})
	if err != nil {
		return err
	}
	size := english.Plural(streams, "stream", "")
	for _, c := range costs {
		t.record(Figure{Name: "streams-cpu", Size: size, Unit: "% CPU", Aim: 1}, c.kind, 100*c.cpuShare)
		t.record(Figure{Name: "streams-memory", Size: size, Unit: "MB", Aim: 1.3}, c.kind, c.peakMB)
	}
	ours := costs[1] // membershipd
	t.record(Figure{Name: "streams-growth", Size: size, Unit: "MB", Baseline: ours.halfwayMB,
		Against: "its own peak memory after half the time"}, ours.kind, ours.peakMB)
	return nil
}

// idleCost is the resource usage of an idle node.
type idleCost struct {
	kind              cluster.Kind
	cpuShare          float64 // fraction of one core, averaged over the nodes
	halfwayMB, peakMB float64 // highest peak memory of any node, halfway through and at the end
}

// measureIdle calls prepare on a nats-server cluster and a membershipd cluster, and returns their idle costs in
// that order. Both clusters run at the same time, so that other load on the machine affects them equally.
// sync is the servers' sync interval, or "" for the harness's default.
func (t *sizeRun) measureIdle(ctx context.Context, sync string, prepare func(*session) error) ([]idleCost, error) {
	plainSpec, ourSpec := t.spec(t.NATSServer), t.spec(t.Membershipd)
	plainSpec.Sync, ourSpec.Sync = sync, sync
	costs := make([]idleCost, 2)
	measure := func(sessions ...*session) error {
		if err := await.Each(len(sessions), func(i int) error { return prepare(sessions[i]) }); err != nil {
			return err
		}
		t.Note("idling for %v", t.IdleFor/4+t.IdleFor)
		await.Sleep(ctx, t.IdleFor/4) // let the work caused by the new streams finish
		return await.Each(len(sessions), func(i int) (err error) {
			costs[i], err = sessions[i].idleFor(ctx, t.IdleFor)
			return err
		})
	}
	err := t.withCluster(ctx, plainSpec, func(plain *session) error {
		return t.withCluster(ctx, ourSpec, func(ours *session) error { return measure(plain, ours) })
	})
	if err != nil {
		return nil, err
	}
	return costs, nil
}

func (s *session) idleFor(ctx context.Context, d time.Duration) (idleCost, error) {
	began := time.Now()
	before, err := s.usage(ctx)
	if err != nil {
		return idleCost{}, err
	}
	if !await.Sleep(ctx, d/2) {
		return idleCost{}, ctx.Err()
	}
	halfway, err := s.usage(ctx)
	if err != nil {
		return idleCost{}, err
	}
	if !await.Sleep(ctx, d/2) {
		return idleCost{}, ctx.Err()
	}
	after, err := s.usage(ctx)
	if err != nil {
		return idleCost{}, err
	}
	nodes := len(s.conns) // one connection for each node
	cpuShare := (after.cpu - before.cpu).Seconds() / time.Since(began).Seconds() / float64(nodes)
	return idleCost{kind: s.kind(), cpuShare: cpuShare, halfwayMB: halfway.peakMB, peakMB: after.peakMB}, nil
}

func idleStream(i int) string { return fmt.Sprint("IDLE", i) }

// addStreams creates n empty streams with three replicas each, and waits for the cluster to converge.
func (s *session) addStreams(ctx context.Context, n int) error {
	g, creating := errgroup.WithContext(ctx)
	g.SetLimit(clients)
	for i := range n {
		g.Go(func() error {
			return s.create(creating, jetstream.StreamConfig{Name: idleStream(i), Replicas: 3})
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return testbed.Converge(ctx, s.cluster)
}
