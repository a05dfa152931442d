package repair

import (
	"context"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/store"
)

// This file checks the store against the running server's view of it. Checksums cannot reveal that a whole block is
// missing, or that a block was truncated exactly between two records. The server knows what it wrote to each block, so
// comparing the files with its state finds such damage.
//
// The [Guard] verifies the store before the server starts (the audit), and watches it from then on. A block is one of a
// stream's message files, and s.Target() is the stream's name as ACCOUNT/STREAM.
//
// The second half of the file helps to answer a peer that repairs its own replica. The peer's question names a range
// of sequences that excludes both ends: After 4 and Before 8 mean the messages 5, 6 and 7. A gap is such a range too.

// Use gives the Guard the embedded server. Call it before the server starts.
func (g *Guard) Use(srv *server.Server) { g.server.Store(srv) }

// serverBlocks returns the server's view of a stream's blocks. It is nil for a Raft log, and while the server does not
// have the stream open.
func (g *Guard) serverBlocks(s store.Stream) *seam.Blocks {
	return seam.FindBlocks(g.server.Load(), s.Account, s.Name)
}

// Recovered records which messages the server dropped while it opened a stream, so that they are not later reported as
// a new loss. Call it as soon as the starting server has opened the stream.
func (g *Guard) Recovered(account, stream string) {
	s := store.Stream{Account: account, Name: stream}
	serverView := g.serverBlocks(s)
	if serverView == nil {
		return
	}
	// After a clean stop, the audit skips unchanged blocks and locks them instead (g.held, see faststart.go). Opening
	// such a block waits until it is verified, so load the file sizes now, or the server would open blocks just to learn
	// their sizes.
	if g.held.Bytes() > 0 {
		serverView.LoadFileSizes()
	}
	dropped := serverView.LostSeqs() // after a crash, an outdated index counts messages that were deleted
	g.mu.Lock()
	defer g.mu.Unlock()
	g.droppedAtStart[s.Target()] = dropped
}

// newlyDroppedSeqs returns the sequences that the server has dropped from s because it did not find them in their
// blocks, except for those that it dropped while opening the stream.
func (g *Guard) newlyDroppedSeqs(s store.Stream, serverView *seam.Blocks) []uint64 {
	dropped := serverView.LostSeqs()
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.DeleteFunc(dropped, func(seq uint64) bool {
		_, droppedAtStart := slices.BinarySearch(g.droppedAtStart[s.Target()], seq)
		return droppedAtStart
	})
}

// reportDropped reports newly dropped messages as lost, and records the loss on disk. The record is needed because the
// server treats those messages as deleted from now on, so no later audit would find them missing.
func (g *Guard) reportDropped(s store.Stream, serverView *seam.Blocks) error {
	seqs := slices.DeleteFunc(g.newlyDroppedSeqs(s, serverView), func(seq uint64) bool {
		return g.hasKnownGap(question{Target: s.Target(), After: seq - 1, Before: seq + 1}) // reported already
	})
	if len(seqs) == 0 {
		return nil
	}
	// A quarantine record normally describes the files that a repair has replaced. This one only lists the loss.
	record, err := g.newQuarantine(&storedReplica{Stream: s, why: "the server met a block that was missing or too short"})
	if err != nil {
		return err
	}
	record.Lost = []gap{{After: seqs[0] - 1, Before: seqs[len(seqs)-1] + 1}}
	record.Dropped = len(seqs)
	g.reportLoss(*record)
	return g.saveQuarantine(record)
}

// filesAreComplete reports whether the files of s contain every message that the server has stored in the sequence
// range that another node asks about. It returns false if that cannot be established.
func (g *Guard) filesAreComplete(s store.Stream, q question) bool {
	if g.frozen.Load() { // the server is blocked on a damaged block, and may hold the stream's lock
		return false
	}
	serverView := g.serverBlocks(s)
	if serverView == nil {
		// The stream is not open, so the audit's result still holds. But serverBlocks also returns nil for an open stream
		// if package seam cannot read this server's private fields, which CheckLayout detects.
		return seam.CheckLayout() == nil
	}
	for _, number := range serverView.Between(q.After, q.Before) {
		b := s.Block(number)
		b.Last = true // tolerate a write in progress; the caller has checked for bad records
		found, err := verifyInUse(s, &b, serverView)
		tooShort := found != nil && found.Kind == store.Miscount // fewer records than the server wrote
		if err != nil || tooShort {
			return false
		}
	}
	inRange := func(seq uint64) bool { return seq > q.After && seq < q.Before }
	return !slices.ContainsFunc(g.newlyDroppedSeqs(s, serverView), inRange)
}

// electionTimeout is how long a newly started replica may lack a leader before other nodes stop waiting for it to
// replay its log.
const electionTimeout = time.Minute

// logMayHold reports whether this node's Raft log for s may contain messages in the range that q asks about. After a
// power failure, the log can be the only copy of those messages.
func (g *Guard) logMayHold(ctx context.Context, s store.Stream, q question) bool {
	// The log holds the messages after the sequence *beginsAfter. It is nil if the stream has no log here.
	beginsAfter, err := g.logBeginsAfter(ctx, s)
	if err != nil {
		return true
	}
	lastAsked := q.Before - 1
	return beginsAfter != nil && *beginsAfter < lastAsked
}

// flushReplayed writes a stream's cache to its files, if this node has replayed the stream's Raft log. It returns
// false while the files may lack messages of that log.
func (g *Guard) flushReplayed(s store.Stream) (flushed bool) {
	srv := g.server.Load()
	if srv == nil || g.frozen.Load() {
		return false
	}
	replica, running := seam.FindStream(srv, s.Account, s.Name)
	if !running || !hasReplayed(replica.Group()) {
		return false
	}
	return replica.Store().FlushAllPending() == nil
}

// hasReplayed reports whether a Raft node has applied as much of its log as it can. It returns false for nil.
func hasReplayed(node server.RaftNode) bool {
	if node == nil {
		return false
	}
	last, commit, applied := node.Progress()
	if applied < commit {
		return false
	}
	// Entries beyond the commit index can only be committed by a leader. Electing one may need the vote of the very
	// node that is waiting for this replay, so waiting without a limit could deadlock.
	electionOverdue := node.Leaderless() && time.Since(node.Created()) > electionTimeout
	return applied >= last || electionOverdue
}

// verifyInUse verifies a block that the server may be using. Unless serverView is nil, it first sets b.Written from the
// server's state, so that a block with too few records counts as damaged.
func verifyInUse(s store.Stream, b *store.Block, serverView *seam.Blocks) (*store.Damage, error) {
	if serverView == nil {
		return s.Verify(*b)
	}
	b.Written = serverView.WrittenBytes(b.Number)
	found, err := s.Verify(*b)
	if found != nil && found.Kind == store.Miscount && serverView.WrittenBytes(b.Number) < b.Written {
		found = nil // the server has removed messages meanwhile
	}
	return found, err
}
