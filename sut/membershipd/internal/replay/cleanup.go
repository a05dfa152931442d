package replay

import (
	"context"
	"maps"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

const (
	cleanEvery      = 2 * time.Second
	cleanAfterError = time.Minute
)

// A cleaner decides when a store drops the tombstones that it no longer needs. Only [Keeper.clean] uses it.
type cleaner struct {
	*seam.Cleanup

	seen, tried progress // at the last call, and at the last attempt on a resting replica
	failed      time.Time
}

// progress changes with each write, removal and Raft snapshot of a replica.
type progress struct {
	seam.Extent

	logged, applied, entries uint64
}

func progressOf(end *seam.Appender, node server.RaftNode) progress {
	p := progress{Extent: end.Extent()}
	if node != nil {
		p.logged, _, p.applied = node.Progress()
		p.entries, _ = node.Size()
	}
	return p
}

// CleanStores frees the disk space of removed messages, one store at a time, until ctx ends.
func (k *Keeper) CleanStores(ctx context.Context) {
	for tick.Wait(ctx, cleanEvery) {
		k.mu.Lock()
		all := maps.Clone(k.followed)
		k.mu.Unlock()
		for m, f := range all {
			if ctx.Err() != nil {
				return
			}
			if err := k.clean(ctx, m, f); err != nil && !m.Closed() {
				f.cleaner = cleaner{failed: time.Now()}
				k.Log.Warn("cannot free the disk space of removed messages; retry", "stream", m.Config().Name, "error", err)
			}
		}
	}
}

// clean carries out a plan at once if the replica rests, and else in a later call.
func (k *Keeper) clean(ctx context.Context, m seam.Machine, f *followed) error {
	c := &f.cleaner
	if !f.files.records() || time.Since(c.failed) < cleanAfterError {
		return nil
	}
	if c.Cleanup == nil {
		c.Cleanup = f.files.end.Cleanup()
	}
	now := progressOf(f.files.end, m.Group())
	rests := now == c.seen && now.applied == now.logged
	switch c.seen = now; {
	case now == c.tried:
		return nil
	case rests:
		c.tried = now
		c.Plan()
	case !c.Pending():
		c.Plan()
		return nil
	}
	if !c.Pending() {
		return nil
	}
	if rests && !snapshotCovers(m, c.Began) { // a busy replica waits for the server's next snapshot
		if err := k.Checkpoint(m); err != nil {
			return err
		}
	}
	if !snapshotCovers(m, c.Began) {
		return nil
	}
	return c.run(ctx, f.files)
}

// run leaves the store to its clients for at least half of the time.
func (c *cleaner) run(ctx context.Context, files *recorder) error {
	err := files.flushEnds()
	for err == nil && c.Pending() && ctx.Err() == nil {
		began := time.Now()
		err = c.Step()
		await.Sleep(ctx, time.Since(began))
	}
	return err
}

// snapshotCovers reports whether a replica's Raft snapshot has all removals up to a state of its store. A start needs
// the tombstones of the others to tell them from losses: see [tail.missing].
func snapshotCovers(m seam.Machine, then seam.Extent) bool {
	node := m.Group()
	if node == nil {
		return m.Config().Replicas <= 1
	}
	_, encoded, _ := node.LoadLastSnapshot()
	state, err := server.DecodeStreamState(encoded)
	if err != nil {
		return false
	}
	return state.LastSeq > then.LastSeq || state.LastSeq == then.LastSeq && state.Msgs <= then.Msgs
}
