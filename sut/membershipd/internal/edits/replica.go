package edits

import (
	"context"
	"encoding/json"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file is a replica's side of the barrier, which makes all replicas of a stream apply a configuration update (an
// edit) after the same write. Otherwise a change of limits could evict different messages on each replica. For each
// edit, the meta leader (round.go) runs a round of four steps:
//
//	hold:       the stream leader stops proposing writes, and reports its commit index
//	checkpoint: each replica applies its log up to that index, and makes the result durable
//	confirm:    each replica waits until it has applied the edit, which the meta leader has now proposed
//	release:    the stream leader resumes writes
//
// The file executes these steps, and detects limit changes that reach the replica without a checkpoint.

// subject returns the subject on which a node receives the meta leader's requests.
func subject(node string) string { return "unibus.internal.edit." + node }

type step string

const (
	stepHold       step = "hold"
	stepCheckpoint step = "checkpoint" // request.Index is an index in the stream's log
	stepConfirm    step = "confirm"    // request.Index is an index in the meta group's log
	stepRelease    step = "release"    // has no response
)

type request struct {
	target // the stream's account and name
	expiryCutoff

	Step  step   `json:"step"`
	Index uint64 `json:"index,omitempty"`
}

type response struct {
	HasReplica bool   `json:"replica"`
	Index      uint64 `json:"index,omitempty"` // for stepHold, the commit index of the stream's log
	// SuspendedAt is the replica's clock, in Unix nanoseconds, when stepHold suspended its expiry; see expiry.go.
	SuspendedAt int64 `json:"suspended_at,omitempty"`

	// Earlier releases do not send these two fields, so false must mean success.
	HoldFailed       bool `json:"unheld,omitempty"` // the replica does not lead, or has not applied its proposals
	CheckpointFailed bool `json:"failed,omitempty"`
}

// A hold is a replica's state during a round. It ends with stepRelease, with the next stepHold, or after holdTimeout.
type hold struct {
	release      context.CancelFunc
	checkpointed atomic.Bool // the replica has applied all writes before the edit
}

// currentHold returns the stream's hold, or nil outside a round.
func (b *barrier) currentHold(t target) *hold {
	found, _ := b.holds.Load(t)
	h, _ := found.(*hold)
	return h
}

// receive handles a request from the meta leader. It starts and ends holds synchronously, so that a release cannot
// overtake its hold, and leaves everything that can block to a goroutine.
func (b *barrier) receive(ctx context.Context, msg *nats.Msg) {
	var r request
	if json.Unmarshal(msg.Data, &r) != nil {
		return
	}
	if h := b.currentHold(r.target); h != nil && (r.Step == stepHold || r.Step == stepRelease) {
		h.release()
	}
	switch r.Step {
	case stepHold:
		held, release := context.WithTimeout(ctx, holdTimeout)
		h := &hold{release: release}
		b.holds.Store(r.target, h)
		context.AfterFunc(held, func() { b.holds.CompareAndDelete(r.target, h) })
		go b.answer(held, r, msg)
	case stepCheckpoint, stepConfirm:
		go b.answer(ctx, r, msg)
	case stepRelease:
	}
}

// answer executes a step and responds. For stepHold, ctx ends when the hold does.
func (b *barrier) answer(ctx context.Context, r request, msg *nats.Msg) {
	stepCtx, cancel := context.WithTimeout(ctx, stepTimeout/2) // leave half for the disk and the network
	defer cancel()
	replica, ok := seam.FindStream(b.Server, r.Account, r.Stream)
	resp := response{HasReplica: ok}
	switch {
	case !ok: // no replica, so nothing to do
	case r.Step == stepHold:
		resp = b.executeHold(ctx, stepCtx, r, replica)
	case r.Step == stepConfirm:
		waitApplied(stepCtx, seam.MetaNode(b.Server), r.Index)
	default:
		resp = b.executeCheckpoint(stepCtx, r, replica)
	}
	body, _ := json.Marshal(resp) // cannot fail
	_ = msg.Respond(body)         // if the response is lost, the step times out
}

// executeHold stops the replica's writes until holdCtx ends, if the replica leads. It waits for the writes that are
// already proposed, but only until stepCtx ends.
func (b *barrier) executeHold(holdCtx, stepCtx context.Context, r request, replica seam.Machine) response {
	node := replica.Node()
	if node == nil {
		// Without a Raft log there are no proposals to hold, but writes must not share a sync during the edit.
		if b.PauseGroupCommit != nil {
			resume := b.PauseGroupCommit(replica)
			context.AfterFunc(holdCtx, resume)
		}
		return response{HasReplica: true}
	}
	var suspendedAt int64
	if r.MaxAge > 0 {
		suspendedAt = suspendExpiry(holdCtx, replica)
	}
	held := holdWrites(holdCtx, replica, node)
	commitIndex, drained := drain(stepCtx, node)
	return response{HasReplica: true, Index: commitIndex, SuspendedAt: suspendedAt, HoldFailed: !held || !drained}
}

// executeCheckpoint waits until the replica has applied its log up to r.Index or ctx ends, and then makes the
// replica's state durable.
func (b *barrier) executeCheckpoint(ctx context.Context, r request, replica seam.Machine) response {
	resp := response{HasReplica: true}
	node := replica.Node()
	h := b.currentHold(r.target)
	reached := waitApplied(ctx, node, r.Index)
	if err := r.expire(ctx, replica.Store()); err != nil {
		// Like a replica that has not reached r.Index, this one has messages that its peers have removed.
		b.Log.Warn("cannot expire messages before a configuration update", "stream", r.Stream, "error", err)
		reached = false
	}
	if err := b.Checkpoint(replica); err != nil {
		b.Log.Warn("cannot checkpoint a stream before a configuration update", "stream", r.Stream, "error", err)
		resp.CheckpointFailed = true
	}
	if h != nil {
		h.checkpointed.Store(reached)
	}
	// Writes have stopped only if the replica that led during the hold still leads, so report the leadership again.
	resp.HoldFailed = node != nil && !node.Leader()
	return resp
}

// beforeEdit is called just before the local server applies a configuration update. If the update changes the stream's
// limits and the replica has not reached the round's checkpoint, the replica may evict different messages than its
// peers, and beforeEdit reports it to b.OnMissedCheckpoint. old is nil if the current configuration could not be read
// without blocking.
//
// It runs under the lock of the meta group's Raft node, and must not take any server lock.
func (b *barrier) beforeEdit(account string, old, next *server.StreamConfig) {
	h := b.currentHold(target{Account: account, Stream: next.Name})
	checkpointed := h != nil && h.checkpointed.Load()
	sameLimits := old != nil && limitsOf(old) == limitsOf(next)
	if checkpointed || sameLimits {
		return
	}
	// Looking up the replica takes locks. The goroutine has some time, because the server writes the new configuration
	// to disk before it evicts anything.
	go func() {
		replica, ok := seam.FindStream(b.Server, account, next.Name)
		if !ok {
			return
		}
		// If old is set, the limits are already known to differ. Otherwise compare with the replica's configuration.
		if old != nil || limitsOf(new(replica.Config())) != limitsOf(next) {
			b.OnMissedCheckpoint(account, replica)
		}
	}()
}

// limitsOf returns the limits that evict messages, in a comparable form. Both 0 and -1 mean unlimited.
func limitsOf(c *server.StreamConfig) [4]int64 {
	return [4]int64{max(c.MaxMsgs, 0), max(c.MaxBytes, 0), max(c.MaxMsgsPer, 0), int64(c.MaxAge)}
}

// holdWrites blocks a leader's proposals until ctx ends. On a follower it does nothing and returns false.
func holdWrites(ctx context.Context, replica seam.Machine, node server.RaftNode) bool {
	if !node.Leader() {
		return false
	}
	writes := replica.WriteLock()
	writes.Lock()
	context.AfterFunc(ctx, writes.Unlock)
	return true
}

// drain waits until a leader has applied all its proposals, or ctx ends. It returns the commit index in either case.
func drain(ctx context.Context, node server.RaftNode) (committed uint64, drained bool) {
	drained = await.Until(ctx, pollInterval, func() bool { return seam.ProposalsApplied(node) })
	_, committed, _ = node.Progress()
	return committed, drained
}

// waitApplied reports whether node applies index before ctx ends. It returns true for a nil node, which has no log.
func waitApplied(ctx context.Context, node server.RaftNode, index uint64) bool {
	return node == nil || await.Until(ctx, pollInterval, func() bool {
		_, _, applied := node.Progress()
		return applied >= index
	})
}
