// Package testbed has what the benchmarks share: a temporary cluster, and clients in closed loops.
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

	"github.com/unibus/unibus/scenarios/workload/pace"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
)

// Time limits.
const (
	StartTimeout = 90 * time.Second // for a cluster to converge
	AnswerIn     = 10 * time.Second // for one operation
)

const retryEvery = 20 * time.Millisecond

// WithCluster calls f with a new cluster that has converged, and the key of its administrator.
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
	want := observe.Want{Buckets: c.Spec().Build.Kind.Server().Buckets(), Replicas: 3}
	if p := observe.WaitConverged(ctx, c, want); !p.OK {
		return fmt.Errorf("the cluster did not converge within %v: %s", StartTimeout, p.Why)
	}
	return nil
}

// Retry repeats a step of a set-up until it succeeds. A new cluster or Raft group may lose a request.
func Retry(ctx context.Context, step func(context.Context) error) error {
	return pace.Until(ctx, StartTimeout, retryEvery, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, AnswerIn)
		defer cancel()
		return step(ctx)
	})
}

// CreateStream tries until the stream exists.
func CreateStream(ctx context.Context, js jetstream.JetStream, config jetstream.StreamConfig) error {
	err := Retry(ctx, func(ctx context.Context) error {
		_, err := js.CreateStream(ctx, config)
		return err
	})
	if err != nil {
		return fmt.Errorf("create the stream %s: %w", config.Name, err)
	}
	return nil
}

// Loop runs work in closed loops of several workers for d. It returns how often work succeeded, and in what time.
func Loop(ctx context.Context, workers int, d time.Duration,
	work func(ctx context.Context, worker int) error) (int64, time.Duration, error) {
	var done atomic.Int64
	began := time.Now()
	g, ctx := errgroup.WithContext(ctx)
	for w := range workers {
		g.Go(func() error {
			for time.Since(began) < d {
				limited, cancel := context.WithTimeout(ctx, AnswerIn)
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
