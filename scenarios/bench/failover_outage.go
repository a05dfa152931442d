package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"syscall"
	"time"

	"github.com/unibus/unibus/scenarios/workload/pace"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster"
)

const (
	members       = 3
	writeEvery    = 5 * time.Millisecond // at first; later every hundredth of the time that has passed
	writeTimeout  = 2 * time.Second
	longestOutage = time.Minute
	healthEvery   = 200 * time.Millisecond
	steadyFor     = 3 * time.Second  // before each fault
	heartbeat     = time.Second      // the longest of all systems
	noQuorumFor   = 10 * time.Second // longer than the election timeouts of all systems
)

var errNoLeader = errors.New("no node is the leader")

// replicated is one Raft group on three processes, which have the numbers 0 to 2.
type replicated interface {
	// signal returns when SIGKILL, SIGSTOP or SIGCONT has taken effect.
	signal(ctx context.Context, node int, sig syscall.Signal) error
	start(ctx context.Context, node int) error
	waitHealthy(ctx context.Context) error
	leader(ctx context.Context) (node int, err error)
	// write makes one attempt, as a client of that node.
	write(ctx context.Context, node int) error
}

// outage makes a fault, measures the time until a write is acknowledged, and heals the fault.
type outage struct {
	name    string
	measure func(ctx context.Context, c replicated, leader int) (time.Duration, error)
}

var outages = []outage{{"killed", leaderKilled}, {"frozen", leaderFrozen}, {"quorum", quorumReturns}}

func next(node int) int { return (node + 1) % members }

func leaderKilled(ctx context.Context, c replicated, leader int) (time.Duration, error) {
	took, err := firstAck(ctx, c, next(leader), func() error { return c.signal(ctx, leader, syscall.SIGKILL) })
	if err != nil {
		return 0, err
	}
	return took, c.start(ctx, leader)
}

func leaderFrozen(ctx context.Context, c replicated, leader int) (time.Duration, error) {
	took, err := firstAck(ctx, c, next(leader), func() error { return c.signal(ctx, leader, cluster.SIGSTOP) })
	if err != nil {
		return 0, err
	}
	return took, c.signal(ctx, leader, cluster.SIGCONT)
}

// quorumReturns kills a follower and the leader. It measures from the start of the follower's process.
func quorumReturns(ctx context.Context, c replicated, leader int) (time.Duration, error) {
	follower, survivor := next(leader), next(next(leader))
	if err := errors.Join(c.signal(ctx, follower, syscall.SIGKILL), c.signal(ctx, leader, syscall.SIGKILL)); err != nil {
		return 0, err
	}
	if !await.Sleep(ctx, noQuorumFor+rand.N(heartbeat)) {
		return 0, ctx.Err()
	}
	took, err := firstAck(ctx, c, survivor, func() error { return c.start(ctx, follower) })
	if err != nil {
		return 0, err
	}
	return took, c.start(ctx, leader)
}

// steadyLeader returns the leader of a healthy cluster that has just taken a write through each node.
// Its pause has a random part, so that faults do not keep step with heartbeats.
func steadyLeader(ctx context.Context, c replicated) (leader int, err error) {
	if err := c.waitHealthy(ctx); err != nil {
		return 0, err
	}
	await.Sleep(ctx, steadyFor+rand.N(heartbeat))
	err = pace.Until(ctx, startTimeout, healthEvery, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, writeTimeout)
		defer cancel()
		err := await.Each(members, func(node int) error { return c.write(ctx, node) })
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

// firstAck returns the time from the call of event until a write is acknowledged. Writes begin when
// event returns. None waits for an earlier one, so no timeout of a client is part of the result.
func firstAck(ctx context.Context, c replicated, node int, event func() error) (time.Duration, error) {
	var writes sync.WaitGroup
	defer writes.Wait()
	ctx, stop := context.WithTimeout(ctx, longestOutage)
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
