package bench

import (
	"context"
	"syscall"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/scenarios/internal/bench/testbed"
)

// benchStream implements raftCluster for the Raft group of the session's BENCH stream.
type benchStream struct{ *session }

func (s benchStream) signal(ctx context.Context, node int, sig syscall.Signal) error {
	return s.cluster.Nodes()[node].Signal(ctx, sig)
}

func (s benchStream) start(ctx context.Context, node int) error {
	return s.cluster.Nodes()[node].Start(ctx)
}

func (s benchStream) waitHealthy(ctx context.Context) error { return testbed.Converge(ctx, s.cluster) }

func (s benchStream) leader(ctx context.Context) (int, error) {
	stream, err := s.streams[0].Stream(ctx, "BENCH")
	if err != nil {
		return 0, err
	}
	for i, n := range s.cluster.Nodes() {
		if group := stream.CachedInfo().Cluster; group != nil && group.Leader == string(n.ID()) {
			return i, nil
		}
	}
	return 0, errNoLeader
}

func (s benchStream) write(ctx context.Context, node int) error {
	_, err := s.streams[node].Publish(ctx, "bench.stream.0", make([]byte, payloadBytes), jetstream.WithRetryAttempts(0))
	return err
}
