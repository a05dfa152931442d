package bench

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/unibus/unibus/scenarios/internal/bench/testbed"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
)

// idle measures the processor time of a node with empty streams.
func (t *trial) idle(ctx context.Context) error {
	if !t.wants("idle") {
		return nil
	}
	streams := t.scaled(usualStreams)
	t.Note("creating %d streams on each cluster", streams)
	all, err := t.idleTogether(ctx, "", func(s *session) error { return s.addStreams(ctx, streams-1) }) // it has one
	for _, c := range all {
		t.record(Figure{Name: "idle", Size: english.Plural(streams, "stream", ""), Unit: "% CPU", Aim: 1.3}, c.kind,
			100*c.share)
	}
	return err
}

// manyStreams measures an idle node whose streams have a message each.
func (t *trial) manyStreams(ctx context.Context) error {
	if !t.wants("streams") {
		return nil
	}
	streams := t.scaled(usedStreams)
	t.Note("creating %d streams on each cluster", streams)
	all, err := t.idleTogether(ctx, fillSync, func(s *session) error {
		err := s.addStreams(ctx, streams-1)
		for i := 0; i < streams-1 && err == nil; i++ {
			_, err = s.streams[0].Publish(ctx, idleStream(i), nil)
		}
		return err
	})
	if err != nil {
		return err
	}
	size := english.Plural(streams, "stream", "")
	for _, c := range all {
		t.record(Figure{Name: "streams-cpu", Size: size, Unit: "% CPU", Aim: 1}, c.kind, 100*c.share)
		t.record(Figure{Name: "streams-memory", Size: size, Unit: "MB", Aim: 1.3}, c.kind, c.peakMB)
	}
	ours := all[1]
	t.record(Figure{Name: "streams-growth", Size: size, Unit: "MB", Baseline: ours.halfwayMB,
		Against: "its own peak memory after half the time"}, ours.kind, ours.peakMB)
	return nil
}

// idleCost is that of one node.
type idleCost struct {
	kind              cluster.Kind
	share             float64 // of a core, as the mean of all nodes
	halfwayMB, peakMB float64
}

// idleTogether returns the costs of nats-server, then of membershipd. Both clusters run at the same time, so that
// other load on the machine affects them alike.
func (t *trial) idleTogether(ctx context.Context, sync string, prepare func(*session) error) ([]idleCost, error) {
	plainSpec, ourSpec := t.spec(t.NATSServer), t.spec(t.Membershipd)
	plainSpec.Sync, ourSpec.Sync = sync, sync
	all := make([]idleCost, 2)
	measure := func(sessions ...*session) error {
		if err := await.Each(len(sessions), func(i int) error { return prepare(sessions[i]) }); err != nil {
			return err
		}
		t.Note("idling for %v", t.IdleFor/4+t.IdleFor)
		await.Sleep(ctx, t.IdleFor/4) // for the work that new streams cause
		return await.Each(len(sessions), func(i int) (err error) {
			all[i], err = sessions[i].idleFor(ctx, t.IdleFor)
			return err
		})
	}
	err := t.withCluster(ctx, plainSpec, func(plain *session) error {
		return t.withCluster(ctx, ourSpec, func(ours *session) error { return measure(plain, ours) })
	})
	if err != nil {
		return nil, err
	}
	return all, nil
}

func (s *session) idleFor(ctx context.Context, d time.Duration) (idleCost, error) {
	began := time.Now()
	before, errBefore := s.usage(ctx)
	await.Sleep(ctx, d/2)
	halfway, errHalfway := s.usage(ctx)
	await.Sleep(ctx, d/2)
	after, errAfter := s.usage(ctx)
	share := (after.processor - before.processor).Seconds() / time.Since(began).Seconds() / float64(len(s.conns))
	return idleCost{s.kind(), share, halfway.peakMB, after.peakMB}, cmp.Or(ctx.Err(), errBefore, errHalfway, errAfter)
}

func idleStream(i int) string { return fmt.Sprint("IDLE", i) }

// addStreams creates empty streams with three replicas.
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
