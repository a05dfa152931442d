package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/diverged"
	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/seqset"
)

// This file repairs a stream of which every replica lacks some messages, so that copying the leader is not enough.
//
// It works from a round, a finished comparison of all replicas (round.go). For each set of sequences at which the
// replicas differ, the round has a dispute: the side that each replica is on, and the side that won the vote
// (vote.go).

// merge resyncs a follower when no replica is complete, for example when the leader lacks message 3 and the followers
// lack message 5. The follower is then complete, and the others resync from it once it leads.
//
// A store can only append, so the gaps cannot be filled in place. Instead the follower writes the winning messages of
// all replicas to a file, empties its store and refills it from the file. If the node crashes in between, the file
// remains, and is reported to the operator like the other files of quarantined messages.
func (c *Comparer) merge(ctx context.Context, r *replica, rd *round) error {
	// endMarker stands for the vote on the last sequence. A merge cannot fix a difference there.
	if rd.outvotedSeqs(rd.self).Has(endMarker) {
		return errors.New("it waits for a complete replica")
	}
	// The hold keeps the follower from applying its Raft log while its store is rewritten.
	if err := c.Leadership.Hold(r.Member, leadership.Resyncing); err != nil {
		return err
	}
	defer c.Leadership.Release(r.Member, leadership.Resyncing)
	before, err := c.snapshotPaused(ctx, r)
	if err != nil {
		return err
	}
	state, err := server.DecodeStreamState(before.State)
	if err != nil {
		return err
	}
	file, err := c.QuarantineDir.Write(r.asset, rd.winningMessages(ctx, seqset.Held(state), before.Index))
	if err != nil {
		return fmt.Errorf("collect the messages of all replicas: %w", err)
	}
	// Save the local messages that lost the vote in a file for the operator, because the refill drops them.
	quarantined, err := c.quarantine(r, rd.surplusSeqs(rd.self))
	if err != nil {
		return errors.Join(err, file.Remove())
	}
	c.Log.Warn("this node merges the other replicas into its own", "what", r.name, "kept", quarantined.Path)
	r.resyncing.Store(true)
	defer r.resyncing.Store(false)
	defer c.recordResync(r)
	if err := c.refill(ctx, r, state, file); err != nil {
		// Keep the file, and let the server fetch the rest from the leader.
		return errors.Join(err, c.Leadership.ReplaySnapshot(r.Member, leadership.Resyncing))
	}
	// The refill has cleared the record of why the replica lacks messages. Restore the evictions that the round saw.
	c.absenceRecord(r).PresumeEvicted(rd.evictedSeqs)

	// Replace the earlier snapshot even during a shutdown, because it lists the restored messages as deleted.
	if _, err := c.snapshotPaused(context.WithoutCancel(ctx), r); err != nil {
		return err
	}
	// Record the messages that lost the vote as removed on purpose.
	return errors.Join(c.absenceRecord(r).MarkRemoved(rd.removedByVote()), file.Remove())
}

// snapshotPaused takes a snapshot of a paused follower's state, and installs it as the follower's Raft snapshot.
func (c *Comparer) snapshotPaused(ctx context.Context, r *replica) (s seam.RaftSnapshot, err error) {
	c.awaitApplied(ctx, r)
	installed := waitBriefly(ctx, func() (done bool) {
		if l := c.js.Log(r.Member); l.Processed != l.Commit { // committed entries are still being applied
			return false
		}
		s, err = c.raft.TakeSnapshot(r.Member)
		if err == nil && s.Index == c.js.Log(r.Member).Commit { // otherwise the leader has sent a later snapshot
			done, err = c.raft.InstallSnapshot(r.Member, s)
		}
		return done
	})
	if !installed {
		return s, cmp.Or(err, errNotCurrent)
	}
	return s, err
}

// refill empties the stream, appends the file's messages, and restores the last sequence and source positions from
// state.
func (c *Comparer) refill(ctx context.Context, r *replica, state *server.StreamReplicatedState,
	from diverged.File) error {
	// state.Failed counts the replicated publishes that got no sequence. The refilled replica keeps that count.
	if err := c.emptyReplica(ctx, r, state.Failed); err != nil {
		return err
	}
	// Afterwards, reset what nats-server has derived from the old contents, such as num_pending.
	defer r.ResetDerivedState()
	defer r.Store().ApplySourcesState(state.Sources)
	if err := c.QuarantineDir.Read(from, func(m *seam.Message) error { return r.Append(m.Seq, m.Command()) }); err != nil {
		return err
	}
	return r.SkipTo(state.LastSeq)
}

// removedByVote returns the disputed sequences that no replica should have.
func (t *tally) removedByVote() seqset.Set {
	return t.disputedSeqs(func(d *dispute) bool { return d.winner == sideAbsent })
}

// winningMessages yields the merged stream in order: the messages that the local replica holds (held), except that the
// winning side's message is used wherever the local replica is outvoted. Peers first apply the log up to index, so they
// send no message that the local replica knows to be deleted.
func (rd *round) winningMessages(ctx context.Context, held seqset.Set, index uint64) diverged.Source {
	type part struct {
		seqset.Span
		node string
	}
	var parts []part
	for _, span := range held.Without(rd.outvotedSeqs(rd.self)) {
		parts = append(parts, part{Span: span, node: rd.c.self})
	}
	for _, d := range rd.disputes {
		// Borrow the message from the first replica on the winning side.
		if d.sides[rd.self] != d.winner && d.winner != sideAbsent {
			for _, span := range d.seqs {
				parts = append(parts, part{Span: span, node: rd.nodes[slices.Index(d.sides, d.winner)]})
			}
		}
	}
	slices.SortFunc(parts, func(a, b part) int { return cmp.Compare(a.First, b.First) })
	return func(each func(*seam.Message) error) error {
		for _, p := range parts {
			from := diverged.StoredMessages(rd.r.Member, seqset.Set{p.Span})
			if p.node != rd.c.self {
				from = rd.borrowedMessages(ctx, p.node, p.Span, index)
			}
			if err := ctx.Err(); err != nil {
				return err
			}
			if err := from(each); err != nil {
				return err
			}
		}
		return nil
	}
}

// borrowedMessages yields another node's messages in span, once that node has applied the log up to index.
func (rd *round) borrowedMessages(ctx context.Context, node string, span seqset.Span, index uint64) diverged.Source {
	group := rd.r.asset.Group
	return func(each func(*seam.Message) error) error {
		for span.First <= span.Last {
			resp, err := rd.c.ask(ctx, node, request{Verb: verbLend, Group: group, Spans: seqset.Set{span},
				After: watermark{Commits: map[string]uint64{group: index}}})
			if err != nil {
				return err
			}
			for _, m := range resp.MergeMessages {
				if err := each(m.Message()); err != nil {
					return err
				}
			}
			span.First = resp.End + 1
		}
		return nil
	}
}

// handleLend is the peer's side of borrowedMessages. It responds with about maxFetchBytes of the messages at seqs. End
// is the last sequence that the response covers.
func (r *replica) handleLend(seqs seqset.Set) (resp response, err error) {
	load := r.Loader()
	for seq := range seqs.All {
		m, err := load(seq)
		if err != nil {
			return resp, err
		}
		resp.End = seq
		resp.BytesRead += minMessageCost // absent messages count too, so that a long gap ends the response
		if m != nil {
			resp.MergeMessages = append(resp.MergeMessages, diverged.LineOf(m))
			resp.BytesRead += int64(len(m.Header) + len(m.Body))
		}
		if resp.BytesRead >= maxFetchBytes {
			break
		}
	}
	return resp, nil
}
