package edits

import (
	"context"
	"encoding/json"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file is a replica's side of the barrier. It executes the steps that the meta leader requests (see the package
// comment), and detects limit changes that reach the replica without a checkpoint.

func subject(node string) string { return "unibus.internal.edit." + node }

type step string

const (
	stepHold       step = "hold"
	stepCheckpoint step = "checkpoint" // request.Index is an index in the stream's log
	stepConfirm    step = "confirm"    // request.Index is an index in the meta group's log
	stepRelease    step = "release"    // has no response
)

type request struct {
	target

	Step  step   `json:"step"`
	Index uint64 `json:"index,omitempty"`
}

type response struct {
	Replica bool   `json:"replica"`         // the node has a replica of the stream
	Index   uint64 `json:"index,omitempty"` // for stepHold, the commit index of the stream's log

	// Earlier releases do not send these two fields.
	Unheld bool `json:"unheld,omitempty"` // the replica is not the leader, or has not applied all its proposals
	Failed bool `json:"failed,omitempty"` // the checkpoint failed
}

// A hold is a replica's state during a round. It ends with stepRelease, with the next stepHold, or after holdTimeout.
type hold struct {
	release context.CancelFunc
	ready   atomic.Bool // the replica has applied all writes before the edit
}

// currentHold returns the stream's hold, or nil outside a round.
func (b *barrier) currentHold(t target) *hold {
	found, _ := b.held.Load(t)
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
		b.held.Store(r.target, h)
		context.AfterFunc(held, func() { b.held.CompareAndDelete(r.target, h) })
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
	m, ok := seam.FindStream(b.Server, r.Account, r.Stream)
	resp := response{Replica: ok}
	switch {
	case !ok:
	case r.Step == stepHold:
		if node := m.Node(); node != nil {
			held := holdWrites(ctx, m, node)
			index, drained := drain(stepCtx, node)
			resp.Index = index
			resp.Unheld = !held || !drained
		} else if b.Pause != nil {
			context.AfterFunc(ctx, b.Pause(m))
		}
	case r.Step == stepConfirm:
		waitApplied(stepCtx, seam.MetaNode(b.Server), r.Index)
	default: // stepCheckpoint
		node := m.Node()
		h := b.currentHold(r.target)
		reached := waitApplied(stepCtx, node, r.Index)
		if err := b.Checkpoint(m); err != nil {
			b.Log.Warn("cannot checkpoint a stream before a configuration update", "stream", r.Stream, "error", err)
			resp.Failed = true
		}
		if h != nil {
			h.ready.Store(reached)
		}
		resp.Unheld = node != nil && !node.Leader()
	}
	body, _ := json.Marshal(resp) // cannot fail
	_ = msg.Respond(body)         // if the response is lost, the step times out
}

// beforeEdit is called just before the local server applies a configuration update. It calls Missed if the update
// changes the stream's limits and the replica has not reached the round's checkpoint. old is nil if the current
// configuration could not be read without blocking.
//
// It runs under the lock of the meta group's Raft node, and must not take any server lock.
func (b *barrier) beforeEdit(account string, old, next *server.StreamConfig) {
	h := b.currentHold(target{account, next.Name})
	checkpointed := h != nil && h.ready.Load()
	sameLimits := old != nil && limitsOf(old) == limitsOf(next)
	if checkpointed || sameLimits {
		return
	}
	// Looking up the replica takes locks. The goroutine has some time, because the server writes the new configuration
	// to disk before it evicts anything.
	go func() {
		m, ok := seam.FindStream(b.Server, account, next.Name)
		if ok && (old != nil || limitsOf(new(m.Config())) != limitsOf(next)) {
			b.Missed(account, m)
		}
	}()
}

// limitsOf returns the limits that evict messages, in a comparable form. Both 0 and -1 mean unlimited.
func limitsOf(c *server.StreamConfig) [4]int64 {
	return [4]int64{max(c.MaxMsgs, 0), max(c.MaxBytes, 0), max(c.MaxMsgsPer, 0), int64(c.MaxAge)}
}

// holdWrites blocks a leader's proposals until ctx ends. On a follower it does nothing and returns false.
func holdWrites(ctx context.Context, m seam.Machine, node server.RaftNode) bool {
	if !node.Leader() {
		return false
	}
	writes := m.WriteLock()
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
