package faults

import (
	"context"
	"sync"
	"time"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/agent"
)

const (
	renewInterval = agent.Lease / 4 // three renewals may fail
	renewTimeout  = agent.Lease / 2
)

// lease renews the lease of one fault, from its injection until it is healed.
type lease struct {
	mu    sync.Mutex
	began time.Time
	stop  func() // ends the renewals; nil if there are none
}

// keep renews the faults of these nodes' agents until end, and does more at the same pace.
func (l *lease) keep(ctx context.Context, peers []peer, more ...func(context.Context) error) {
	renewals := more
	for _, p := range peers {
		renewals = append(renewals, p.renew)
	}
	l.renew(ctx, renewals)
}

func (p peer) renew(ctx context.Context) error {
	_, err := agent.Renew.Call(ctx, p.agent, agent.None{})
	return err
}

// keepDisks renews the faults of these nodes' disks until end.
func (l *lease) keepDisks(ctx context.Context, nodes []cluster.Node, disks map[cluster.NodeID]cluster.DiskFaulty) {
	var renewals []func(context.Context) error
	for _, n := range nodes {
		renewals = append(renewals, disks[n.ID()].RenewDiskFaults)
	}
	l.renew(ctx, renewals)
}

// renew calls the renewals repeatedly until end. Each has its own goroutine, so that one that hangs
// does not delay the others. They outlive ctx, as the fault does.
func (l *lease) renew(ctx context.Context, renewals []func(context.Context) error) {
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var wg sync.WaitGroup
	for _, r := range renewals {
		wg.Go(func() { repeat(ctx, r) })
	}
	l.mu.Lock()
	old := l.stop
	l.began = time.Now()
	l.stop = func() { cancel(); wg.Wait() }
	l.mu.Unlock()
	if old != nil {
		old()
	}
}

// end stops the renewals. It may be called again.
func (l *lease) end() {
	l.mu.Lock()
	stop := l.stop
	l.stop = nil
	l.mu.Unlock()
	if stop != nil {
		stop()
	}
}

// age returns the time since the last injection.
func (l *lease) age() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Since(l.began)
}

// repeat ignores errors: the probes notice an expired lease.
func repeat(ctx context.Context, renew func(context.Context) error) {
	t := time.NewTicker(renewInterval)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
			call, cancel := context.WithTimeout(ctx, renewTimeout)
			_ = renew(call)
			cancel()
		}
	}
}
