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

func subject(node string) string { return "unibus.internal.edit." + node }

type step string

const (
	stepHold       step = "hold"
	stepCheckpoint step = "checkpoint" // at an index of the stream's log
	stepConfirm    step = "confirm"    // an index of the meta group's log
	stepRelease    step = "release"    // it has no answer
)

type request struct {
	target

	Step  step   `json:"step"`
	Index uint64 `json:"index,omitempty"`
}

type response struct {
	Replica bool   `json:"replica"`
	Index   uint64 `json:"index,omitempty"` // committed in the stream's log

	// Earlier releases send neither.
	Unheld bool `json:"unheld,omitempty"` // the replica does not lead, or has not applied all writes
	Failed bool `json:"failed,omitempty"` // its checkpoint
}

// A hold is a replica's part in a round. It ends with the release, or after holdLimit.
type hold struct {
	release context.CancelFunc
	ready   atomic.Bool // the replica has applied all writes before the edit
}

// holdOn returns nil outside a round.
func (b *barrier) holdOn(t target) *hold {
	found, _ := b.held.Load(t)
	h, _ := found.(*hold)
	return h
}

// receive begins and ends holds in the order of the requests, and waits for nothing.
func (b *barrier) receive(ctx context.Context, msg *nats.Msg) {
	var r request
	if json.Unmarshal(msg.Data, &r) != nil {
		return
	}
	if h := b.holdOn(r.target); h != nil && (r.Step == stepHold || r.Step == stepRelease) {
		h.release()
	}
	switch r.Step {
	case stepHold:
		held, release := context.WithTimeout(ctx, holdLimit)
		h := &hold{release: release}
		b.held.Store(r.target, h)
		context.AfterFunc(held, func() { b.held.CompareAndDelete(r.target, h) })
		go b.answer(held, r, msg)
	case stepCheckpoint, stepConfirm:
		go b.answer(ctx, r, msg)
	case stepRelease:
	}
}

func (b *barrier) answer(ctx context.Context, r request, msg *nats.Msg) {
	limited, cancel := context.WithTimeout(ctx, stepLimit/2) // the rest is for the disk and the network
	defer cancel()
	m, ok := seam.MachineOf(b.Server, r.Account, r.Stream)
	resp := response{Replica: ok}
	switch {
	case !ok:
	case r.Step == stepHold:
		if node := m.Node(); node != nil {
			held := holdWrites(ctx, m, node)
			index, drained := drain(limited, node)
			resp.Index, resp.Unheld = index, !held || !drained
		} else if b.Pause != nil {
			context.AfterFunc(ctx, b.Pause(m))
		}
	case r.Step == stepConfirm:
		reach(limited, seam.MetaNode(b.Server), r.Index)
	default:
		node, h := m.Node(), b.holdOn(r.target)
		reached := reach(limited, node, r.Index)
		if err := b.Checkpoint(m); err != nil {
			b.Log.Warn("cannot make a stream durable before its edit", "stream", r.Stream, "error", err)
			resp.Failed = true
		}
		if h != nil {
			h.ready.Store(reached)
		}
		resp.Unheld = node != nil && !node.Leader()
	}
	body, _ := json.Marshal(resp) // cannot fail
	_ = msg.Respond(body)         // the step has a time limit
}

// beforeEdit may take no lock of the server.
func (b *barrier) beforeEdit(account string, old, next *server.StreamConfig) {
	h := b.holdOn(target{account, next.Name})
	if h != nil && h.ready.Load() || old != nil && limitsOf(old) == limitsOf(next) {
		return
	}
	go func() { // the server writes the new settings to the disk before it evicts anything
		m, ok := seam.MachineOf(b.Server, account, next.Name)
		if ok && (old != nil || limitsOf(new(m.Config())) != limitsOf(next)) {
			b.Missed(account, m)
		}
	}()
}

func limitsOf(c *server.StreamConfig) [4]int64 {
	return [4]int64{max(c.MaxMsgs, 0), max(c.MaxBytes, 0), max(c.MaxMsgsPer, 0), int64(c.MaxAge)}
}

// holdWrites keeps a leader from proposing until ctx ends. It returns false for a follower.
func holdWrites(ctx context.Context, m seam.Machine, node server.RaftNode) bool {
	if !node.Leader() {
		return false
	}
	writes := m.Writes()
	writes.Lock()
	context.AfterFunc(ctx, writes.Unlock)
	return true
}

// drain waits until a leader has applied all its proposals. It returns the last committed index.
func drain(ctx context.Context, node server.RaftNode) (committed uint64, drained bool) {
	drained = await.Until(ctx, poll, func() bool { return seam.Drained(node) })
	_, committed, _ = node.Progress()
	return committed, drained
}

func reach(ctx context.Context, node server.RaftNode, index uint64) bool {
	return node == nil || await.Until(ctx, poll, func() bool {
		_, _, applied := node.Progress()
		return applied >= index
	})
}
