package syncbench

import (
	"cmp"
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

// A target is the cluster of one server, with a connection to each node.
type target struct {
	cluster.Cluster

	conns []jetstream.JetStream
	pids  []int
	begun atomic.Int64 // operations
}

// withTargets calls f with a new cluster for each spec.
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
				return t.blame(err)
			}
			defer conn.Close()
			js, noJetStream := jetstream.New(conn)
			state, noState := n.State(ctx)
			if err := cmp.Or(noJetStream, noState); err != nil {
				return t.blame(err)
			}
			t.conns, t.pids = append(t.conns, js), append(t.pids, state.PID)
		}
		return withTargets(ctx, backend, specs[1:], func(rest []*target) error { return f(append([]*target{t}, rest...)) })
	})
}

// blame adds the name of the server to an error.
func (t *target) blame(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", t.Spec().Name, err)
}

// do sends operations to the nodes in turn. So a rate does not depend on which node has become the leader.
func (t *target) do(ctx context.Context, op operation) error {
	n := int(t.begun.Add(1))
	return op(ctx, t.conns[n%len(t.conns)], n)
}

// measure fails if any operation does.
func (t *target) measure(ctx context.Context, clients int, window time.Duration, op operation) (Cost, error) {
	before, errBefore := t.processorTime()
	done, took, err := testbed.Loop(ctx, clients, window, func(ctx context.Context, _ int) error { return t.do(ctx, op) })
	after, errAfter := t.processorTime()
	if err := cmp.Or(err, errBefore, errAfter); err != nil {
		return Cost{}, err
	}
	if done == 0 {
		return Cost{}, fmt.Errorf("no operation began within %v: raise --window", window)
	}
	return Cost{float64(done) / took.Seconds(), (after - before).Seconds() * 1e6 / float64(done)}, nil
}

func (t *target) processorTime() (all time.Duration, _ error) {
	for _, pid := range t.pids {
		used, err := agent.CountersOf(pid)
		if err != nil {
			return 0, fmt.Errorf("read the processor time of a node: %w", err)
		}
		all += used.Processor
	}
	return all, nil
}
