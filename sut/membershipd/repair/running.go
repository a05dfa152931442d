package repair

import (
	"context"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/store"
)

// Files do not show that one of them is gone, or ends between two records. The running server knows
// what they should have.

// Use gives the guard the embedded server, before that starts.
func (g *Guard) Use(srv *server.Server) { g.server.Store(srv) }

// inUse returns nil for a Raft log, and while the server does not have the stream.
func (g *Guard) inUse(s store.Stream) *seam.Blocks {
	return seam.OpenBlocks(g.server.Load(), s.Account, s.Name)
}

// Recovered must be called as soon as the starting server has a stream.
func (g *Guard) Recovered(account, stream string) {
	s := store.Stream{Account: account, Name: stream}
	used := g.inUse(s)
	if used == nil {
		return
	}
	if g.held.Bytes() > 0 {
		used.TellSizes()
	}
	dropped := used.Dropped() // after a crash, an outdated index counts messages that were deleted
	g.mu.Lock()
	defer g.mu.Unlock()
	g.droppedAtStart[s.Target()] = dropped
}

// dropped lists the messages that the server has given up since it started, because it missed them in
// their files.
func (g *Guard) dropped(s store.Stream, used *seam.Blocks) []uint64 {
	all := used.Dropped()
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.DeleteFunc(all, func(seq uint64) bool {
		_, old := slices.BinarySearch(g.droppedAtStart[s.Target()], seq)
		return old
	})
}

// reportDropped tells a person, also after a restart. The server takes such messages for deleted from
// then on, so no audit finds them missing.
func (g *Guard) reportDropped(s store.Stream, used *seam.Blocks) error {
	seqs := slices.DeleteFunc(g.dropped(s, used), func(seq uint64) bool {
		return g.lacks(question{Target: s.Target(), After: seq - 1, Before: seq + 1}) // reported already
	})
	if len(seqs) == 0 {
		return nil
	}
	k, err := g.keep(&damage{Stream: s, why: "the server met a block that was missing or too short"})
	if err != nil {
		return err
	}
	k.Lost, k.Dropped = []gap{{seqs[0] - 1, seqs[len(seqs)-1] + 1}}, len(seqs)
	g.reportLoss(*k)
	return g.note(k)
}

// vouches reports whether the files have all that the server has stored between two sequences. Without
// a server, the audit has told.
func (g *Guard) vouches(s store.Stream, q question) bool {
	if g.frozen.Load() { // the stream may be locked
		return false
	}
	used := g.inUse(s)
	if used == nil {
		return seam.Resolved() == nil
	}
	for _, number := range used.Between(q.After, q.Before) {
		b := s.Block(number)
		b.Last = true // the caller has looked for bad records
		if found, err := verifyInUse(s, &b, used); err != nil || found != nil && found.Kind == store.Miscount {
			return false
		}
	}
	return !slices.ContainsFunc(g.dropped(s, used), func(seq uint64) bool { return seq > q.After && seq < q.Before })
}

// electionWithin is how long a replica that has started may wait for a leader, before others stop waiting for it.
const electionWithin = time.Minute

// replays reports whether this node has yet to apply entries of its Raft log that may hold the messages asked for.
// After a power failure, the log can be all that has them.
func (g *Guard) replays(ctx context.Context, s store.Stream, q question) bool {
	if logged, err := g.ownLog(ctx, s); err == nil && (logged == nil || *logged >= q.Before-1) {
		return false
	}
	srv := g.server.Load()
	if srv == nil || g.frozen.Load() {
		return true
	}
	replica, runs := seam.MachineOf(srv, s.Account, s.Name)
	if !runs {
		return true
	}
	node := replica.Group()
	if node == nil {
		return true
	}
	index, commit, applied := node.Progress()
	needsUs := node.Leaderless() && time.Since(node.Created()) > electionWithin
	if applied < commit || applied < index && !needsUs {
		return true
	}
	return replica.Store().FlushAllPending() != nil // who asks reads the files next
}

// verifyInUse sets what a block must have, unless used is nil, and verifies it.
func verifyInUse(s store.Stream, b *store.Block, used *seam.Blocks) (*store.Damage, error) {
	if used == nil {
		return s.Verify(*b)
	}
	b.Written = used.Written(b.Number)
	found, err := s.Verify(*b)
	if found != nil && found.Kind == store.Miscount && used.Written(b.Number) < b.Written {
		found = nil // the server has removed messages meanwhile
	}
	return found, err
}
