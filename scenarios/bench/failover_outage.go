package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"syscall"
	"time"

	"github.com/unibus/unibus/scenarios/internal/base/pace"
	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/cluster"
)

// This file measures how long a single Raft group is unavailable after a fault. The same code drives NATS and etcd
// through the raftCluster interface, so that their results are comparable.

const (
	clusterSize       = 3
	writeEvery        = 5 * time.Millisecond // minimum interval between writes; see timeToFirstAck
	writeTimeout      = 2 * time.Second
	outageTimeout     = time.Minute
	healthEvery       = 200 * time.Millisecond
	settleBeforeFault = 3 * time.Second  // minimum quiet time before each fault
	maxHeartbeat      = time.Second      // the longest heartbeat interval of the compared systems
	noQuorumDuration  = 10 * time.Second // longer than every system's election timeout
)

var errNoLeader = errors.New("no node is the leader")

// raftCluster is one Raft group on three processes, numbered 0 to 2.
type raftCluster interface {
	// signal sends SIGKILL, SIGSTOP or SIGCONT to a node, and returns once the signal has taken effect.
	signal(ctx context.Context, node int, sig syscall.Signal) error
	start(ctx context.Context, node int) error
	waitHealthy(ctx context.Context) error
	leader(ctx context.Context) (node int, err error)
	// write attempts one write through node, without retries.
	write(ctx context.Context, node int) error
}

// outage is a kind of fault. Its measure function injects the fault, returns the time until a write is acked, and
// heals the fault.
type outage struct {
	name    string
	measure func(ctx context.Context, c raftCluster, leader int) (time.Duration, error)
}

var outages = []outage{{"killed", leaderKilled}, {"frozen", leaderFrozen}, {"quorum", quorumReturns}}

func nextNode(node int) int { return (node + 1) % clusterSize }

func leaderKilled(ctx context.Context, c raftCluster, leader int) (time.Duration, error) {
	took, err := timeToFirstAck(ctx, c, nextNode(leader), func() error { return c.signal(ctx, leader, syscall.SIGKILL) })
	if err != nil {
		return 0, err
	}
	return took, c.start(ctx, leader)
}

func leaderFrozen(ctx context.Context, c raftCluster, leader int) (time.Duration, error) {
	took, err := timeToFirstAck(ctx, c, nextNode(leader), func() error { return c.signal(ctx, leader, cluster.SIGSTOP) })
	if err != nil {
		return 0, err
	}
	return took, c.signal(ctx, leader, cluster.SIGCONT)
}

// quorumReturns kills a follower and the leader, waits, and restarts the follower. It measures the time from that
// restart until a write is acked.
func quorumReturns(ctx context.Context, c raftCluster, leader int) (time.Duration, error) {
	follower, survivor := nextNode(leader), nextNode(nextNode(leader))
	if err := errors.Join(c.signal(ctx, follower, syscall.SIGKILL), c.signal(ctx, leader, syscall.SIGKILL)); err != nil {
		return 0, err
	}
	if !await.Sleep(ctx, noQuorumDuration+rand.N(maxHeartbeat)) {
		return 0, ctx.Err()
	}
	took, err := timeToFirstAck(ctx, c, survivor, func() error { return c.start(ctx, follower) })
	if err != nil {
		return 0, err
	}
	return took, c.start(ctx, leader)
}

// steadyLeader waits until the cluster is healthy and has accepted a write through each node, and returns the
// leader. It pauses for a partly random time, so that faults do not always hit the same phase of the heartbeat.
func steadyLeader(ctx context.Context, c raftCluster) (leader int, err error) {
	if err := c.waitHealthy(ctx); err != nil {
		return 0, err
	}
	await.Sleep(ctx, settleBeforeFault+rand.N(maxHeartbeat))
	err = pace.Until(ctx, startTimeout, healthEvery, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, writeTimeout)
		defer cancel()
		err := await.Each(clusterSize, func(node int) error { return c.write(ctx, node) })
		if err == nil {
			leader, err = c.leader(ctx)
		}
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("write before the fault: %w", err)
	}
	return leader, nil
}

// timeToFirstAck calls event and returns the time from that call until node acks a write.
//
// Writes start when event returns and are sent concurrently, without waiting for earlier writes, so that no client
// timeout inflates the result. The interval between writes grows to 1% of the elapsed time, which limits both the
// number of pending writes and the relative error.
func timeToFirstAck(ctx context.Context, c raftCluster, node int, event func() error) (time.Duration, error) {
	var writes sync.WaitGroup
	defer writes.Wait()
	ctx, stop := context.WithTimeout(ctx, outageTimeout)
	defer stop()
	began := time.Now()
	if err := event(); err != nil {
		return 0, err
	}
	acked := make(chan time.Duration, 1)
	ack := sync.OnceFunc(func() { acked <- time.Since(began) })
	for {
		writes.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, writeTimeout)
			defer cancel()
			if c.write(ctx, node) == nil {
				ack()
			}
		})
		select {
		case took := <-acked:
			return took, nil
		case <-ctx.Done():
			return 0, fmt.Errorf("no write was acknowledged in %v: %w", time.Since(began).Round(time.Second), ctx.Err())
		case <-time.After(max(writeEvery, time.Since(began)/100)):
		}
	}
}
