package syncbench

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"github.com/unibus/unibus/scenarios/internal/bench/testbed"
	"github.com/unibus/unibus/scenarios/workload"
	unibus "github.com/unibus/unibus/sut/client"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
)

// This file starts the clusters that the benchmark compares, and measures an operation's rate and CPU time on each.

// target is a cluster of one of the compared servers, with a connection to each node.
type target struct {
	cluster.Cluster

	conns   []jetstream.JetStream
	pids    []int
	opCount atomic.Int64 // number of operations started
}

// withTargets starts a cluster for each spec, calls f with all of them, and removes them. It recurses so that each
// cluster stays up while the remaining clusters are started and used.
func withTargets(ctx context.Context, backend cluster.Backend, specs []cluster.Spec, f func([]*target) error) error {
	if len(specs) == 0 {
		return f(nil)
	}
	return testbed.WithCluster(ctx, backend, specs[0], func(c cluster.Cluster, key nkeys.KeyPair) error {
		t := &target{Cluster: c}
		for _, n := range c.Nodes() {
			conn, err := unibus.Connect(ctx, unibus.Options{
				Servers: []string{n.Endpoints().Client}, Key: key, Authorities: workload.Authorities(c), Name: "bench",
			})
			if err != nil {
				return t.wrapErr(err)
			}
			defer conn.Close() // the connections must stay open until f has returned
			js, err := jetstream.New(conn)
			if err != nil {
				return t.wrapErr(err)
			}
			state, err := n.State(ctx)
			if err != nil {
				return t.wrapErr(err)
			}
			t.conns = append(t.conns, js)
			t.pids = append(t.pids, state.PID)
		}
		return withTargets(ctx, backend, specs[1:], func(rest []*target) error { return f(append([]*target{t}, rest...)) })
	})
}

// wrapErr prefixes err with the server's name. It returns nil if err is nil.
func (t *target) wrapErr(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", t.Spec().Name, err)
}

// do runs op on the next node in round-robin order, so that the rate does not depend on which node is the leader.
func (t *target) do(ctx context.Context, op operation) error {
	n := int(t.opCount.Add(1))
	return op(ctx, t.conns[n%len(t.conns)], n)
}

// measure runs op from the given number of clients for window, and returns the cost. It fails if any operation
// fails.
func (t *target) measure(ctx context.Context, clients int, window time.Duration, op operation) (Cost, error) {
	before, err := t.cpuTime()
	if err != nil {
		return Cost{}, err
	}
	done, took, err := testbed.RunWorkers(ctx, clients, window,
		func(ctx context.Context, _ int) error { return t.do(ctx, op) })
	if err != nil {
		return Cost{}, err
	}
	after, err := t.cpuTime()
	if err != nil {
		return Cost{}, err
	}
	if done == 0 {
		return Cost{}, fmt.Errorf("no operation began within %v: raise --window", window)
	}
	return Cost{Rate: float64(done) / took.Seconds(), ProcessorUS: (after - before).Seconds() * 1e6 / float64(done)}, nil
}

// cpuTime returns the total CPU time that the target's nodes have used.
func (t *target) cpuTime() (total time.Duration, _ error) {
	for _, pid := range t.pids {
		used, err := agent.CountersOf(pid)
		if err != nil {
			return 0, fmt.Errorf("read a node's CPU time: %w", err)
		}
		total += used.Processor
	}
	return total, nil
}
