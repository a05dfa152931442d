// Package testbed provides what the benchmarks share: a temporary cluster, retries for setup steps, and
// closed-loop clients.
package testbed

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"
	"golang.org/x/sync/errgroup"

	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// Timeouts.
const (
	StartTimeout = 90 * time.Second // for a cluster to converge
	OpTimeout    = 10 * time.Second // for one operation
)

const retryInterval = 20 * time.Millisecond

// WithCluster starts a cluster, waits for it to converge, and calls f with the cluster and its administrator's
// key. It removes the cluster when f returns.
func WithCluster(ctx context.Context, backend cluster.Backend, spec cluster.Spec,
	f func(cluster.Cluster, nkeys.KeyPair) error) (err error) {
	key, err := nkeys.CreateUser()
	if err != nil {
		return fmt.Errorf("create nkey: %w", err)
	}
	public, err := key.PublicKey()
	if err != nil {
		return fmt.Errorf("create nkey: %w", err)
	}
	spec.AdminKey = public
	c, err := backend.NewCluster(ctx, spec)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close(context.WithoutCancel(ctx))) }()
	for _, n := range c.Nodes() {
		if err := n.Start(ctx); err != nil {
			return err
		}
	}
	if err := Converge(ctx, c); err != nil {
		return err
	}
	return f(c, key)
}

// Converge waits until every node is ready, and all replicas agree.
func Converge(ctx context.Context, c cluster.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, StartTimeout)
	defer cancel()
	// The KV buckets that the server creates for its own use must exist, with three replicas. Plain nats-server has none.
	want := observe.Want{Buckets: c.Spec().Build.Kind.Server().Buckets(), Replicas: 3}
	if p := observe.WaitConverged(ctx, c, want); !p.OK {
		return fmt.Errorf("the cluster did not converge within %v: %s", StartTimeout, p.Why)
	}
	return nil
}

// Retry calls a setup step until it succeeds or StartTimeout expires. Each attempt has a separate timeout, because
// a new cluster or Raft group may drop a request.
func Retry(ctx context.Context, step func(context.Context) error) error {
	return pace.Until(ctx, StartTimeout, retryInterval, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, OpTimeout)
		defer cancel()
		return step(ctx)
	})
}

// CreateStream creates a stream, retrying as [Retry] does. The configuration must name a replica count: the default is
// three on membershipd and one on nats-server, so a benchmark would compare different streams.
func CreateStream(ctx context.Context, js jetstream.JetStream, config jetstream.StreamConfig) error {
	if config.Replicas == 0 {
		return fmt.Errorf("create the stream %s: it names no replica count", config.Name)
	}
	err := Retry(ctx, func(ctx context.Context) error {
		_, err := js.CreateStream(ctx, config)
		return err
	})
	if err != nil {
		return fmt.Errorf("create the stream %s: %w", config.Name, err)
	}
	return nil
}

// RunWorkers runs closed-loop workers for d: each worker calls work again as soon as the previous call returns. It
// returns the number of successful calls and the elapsed time. The first error cancels the other workers' context.
func RunWorkers(ctx context.Context, workers int, d time.Duration,
	work func(ctx context.Context, worker int) error) (int64, time.Duration, error) {
	var done atomic.Int64
	began := time.Now()
	g, ctx := errgroup.WithContext(ctx)
	for w := range workers {
		g.Go(func() error {
			for time.Since(began) < d {
				limited, cancel := context.WithTimeout(ctx, OpTimeout)
				err := work(limited, w)
				cancel()
				if err != nil {
					return err
				}
				done.Add(1)
			}
			return nil
		})
	}
	err := g.Wait()
	return done.Load(), time.Since(began), err
}
