package bench

import (
	"context"
	"fmt"
	"time"

	"github.com/dustin/go-humanize/english"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/unibus/unibus/sut/await"
)

// idle measures the processor time of a node without traffic. Both clusters run at the same time, so
// that other load on the machine affects them alike.
func (t *trial) idle(ctx context.Context) error {
	if !t.wants("idle") {
		return nil
	}
	return t.withCluster(ctx, t.spec(t.NATSServer), func(plain *session) error {
		return t.withCluster(ctx, t.spec(t.Membershipd), func(ours *session) error {
			return t.compareIdle(ctx, plain, ours)
		})
	})
}

func (t *trial) compareIdle(ctx context.Context, sessions ...*session) error {
	streams := t.scaled(usualStreams)
	t.Note("creating %d streams on each cluster", streams)
	err := await.Each(len(sessions), func(i int) error { return sessions[i].addStreams(ctx, streams-1) }) // it has one
	if err != nil {
		return err
	}
	t.Note("idling for %v", t.IdleFor/4+t.IdleFor)
	await.Sleep(ctx, t.IdleFor/4) // for the work that new streams cause
	shares := make([]float64, len(sessions))
	err = await.Each(len(sessions), func(i int) (err error) {
		shares[i], err = sessions[i].processorShare(ctx, t.IdleFor)
		return err
	})
	if err != nil {
		return err
	}
	for i, s := range sessions {
		t.record(Figure{Name: "idle", Size: english.Plural(streams, "stream", ""), Unit: "% CPU", Aim: 1.3},
			s.kind(), 100*shares[i])
	}
	return nil
}

// addStreams creates empty streams with three replicas.
func (s *session) addStreams(ctx context.Context, n int) error {
	g, creating := errgroup.WithContext(ctx)
	g.SetLimit(clients)
	for i := range n {
		g.Go(func() error {
			return s.create(creating, jetstream.StreamConfig{Name: fmt.Sprint("IDLE", i), Replicas: 3})
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return converge(ctx, s.cluster)
}

// processorShare returns the part of a core that a node uses during d, as the mean of all nodes.
func (s *session) processorShare(ctx context.Context, d time.Duration) (float64, error) {
	began := time.Now()
	before, err := s.processorTime(ctx)
	if err != nil {
		return 0, err
	}
	if !await.Sleep(ctx, d) {
		return 0, ctx.Err()
	}
	after, err := s.processorTime(ctx)
	return (after - before).Seconds() / time.Since(began).Seconds() / float64(len(s.conns)), err
}

func (s *session) processorTime(ctx context.Context) (sum time.Duration, err error) {
	for _, n := range s.cluster.Nodes() {
		used, err := usageOfNode(ctx, n)
		if err != nil {
			return 0, err
		}
		sum += used.processor
	}
	return sum, nil
}
