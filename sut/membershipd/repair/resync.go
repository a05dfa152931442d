package repair

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/avl"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/stall"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/store"
)

// resyncWithin is how long a node waits for the next copy that has what it may have forgotten. Then it
// starts with what it has: without this node there may be no quorum.
const resyncWithin = time.Minute

// Resync gets back the messages that this node dropped before their time, because its clock was
// wrong while it ran. Nothing damaged shows them: they are gone from the copy and from the snapshot
// of its Raft log. It returns false when no other node had them in time.
//
// The other nodes may be those whose clocks were wrong. So this node's messages stay, and those
// that no other node has are kept and reported.
func (g *Guard) Resync(ctx context.Context, connect streams.Connector) (bool, error) {
	set := workaround.FromContext(ctx)
	if !set.On(workaround.ClockAge) {
		return false, nil
	}
	aged, err := g.agedStreams(ctx)
	if err != nil || len(aged) == 0 {
		return err == nil, err
	}
	set.Count(workaround.ClockAge)
	var done atomic.Int64
	limited, cancel := stall.WithTimeout(ctx, resyncWithin, func() int { return len(aged) - int(done.Load()) })
	defer cancel()
	whole, err := g.untilWhole(limited, connect, aged, func(ctx context.Context, peers *others, d *storedReplica) error {
		err := g.resync(ctx, peers, d)
		if err == nil {
			done.Add(1)
		}
		return err
	})
	if err == nil && !whole && ctx.Err() == nil {
		g.log.Error("this node starts without what it may have dropped while its clock was wrong; the next start tries again")
		g.updateStatus(func(s *health.Store) { s.Damaged = nil })
	}
	return whole, err
}

// agedStreams are this node's copies of replicated streams that drop messages by time.
func (g *Guard) agedStreams(ctx context.Context) (aged []*storedReplica, err error) {
	all, err := g.streams()
	if errors.Is(err, store.ErrNoStore) {
		return nil, nil
	}
	for _, s := range all {
		switch {
		case s.Config.MaxAge == 0 && !s.Config.AllowMsgTTL:
		case s.Config.Replicas == 1:
			g.log.Error("a stream has one replica: what it dropped while this node's clock was wrong is lost",
				"stream", s.Target())
		default:
			d := &storedReplica{Stream: s, why: "this node's clock was wrong"}
			if d.found, err = s.Audit(ctx); err != nil {
				return nil, err
			}
			aged = append(aged, d)
		}
	}
	return aged, err
}

// resync takes over the Raft log of another node, whose snapshot does not forget the messages
// again, and merges its copy with this one.
func (g *Guard) resync(ctx context.Context, peers *others, d *storedReplica) (err error) {
	if d.quarantine == nil {
		if d.quarantine, err = g.newQuarantine(d); err != nil {
			return err
		}
	}
	logs, err := g.logs()
	if err != nil {
		return err
	}
	i := slices.IndexFunc(logs, func(l store.Stream) bool { return l.Owner() == d.Target() })
	if i < 0 {
		return errors.New("its Raft log is not known")
	}
	from, err := g.adoptLog(ctx, peers, logs[i], store.Audited{}, d.Config.Replicas,
		filepath.Join(g.aside(d), "log"))
	if errors.Is(err, errKeepOwn) {
		return g.settle(d) // there is nothing to compare with
	}
	if err != nil {
		return err
	}
	snap, err := logs[i].Snapshot()
	if err != nil {
		return err
	}
	state, err := streamState(snap)
	if err != nil {
		return err
	}
	deleted := deletions(state)
	err = d.Merge(ctx, peers.source(from, d.Target(), false, true), d.found.Last, deleted, g.aside(d))
	if err != nil {
		return err
	}
	if err := d.DropCaches(); err != nil {
		return err
	}
	if d.Config.MaxMsgsPer > 0 { // newer messages have replaced those that the snapshot lacks
		deleted = func(seq uint64) bool { return seq < state.FirstSeq }
	}
	other := peers.source(from, d.Target(), false, false)
	if d.quarantine.Alone, err = d.Forgotten(ctx, deleted, other, d.found.Last); err != nil {
		return err
	}
	return g.settle(d)
}

// deletions reports which messages the snapshot of a Raft log does not have any more. The server
// deletes them when it starts, and later ones when it replays the log.
func deletions(state server.StreamReplicatedState) func(seq uint64) bool {
	var deleted avl.SequenceSet
	for _, block := range state.Deleted {
		block.Range(func(seq uint64) bool { deleted.Insert(seq); return true })
	}
	return func(seq uint64) bool { return seq < state.FirstSeq || deleted.Exists(seq) }
}
