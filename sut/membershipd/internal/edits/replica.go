package edits

import (
	"context"
	"encoding/json"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/internal/unexported"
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
}

// receive begins and ends holds in the order of the requests, and waits for nothing.
func (b *barrier) receive(ctx context.Context, msg *nats.Msg) {
	var r request
	if json.Unmarshal(msg.Data, &r) != nil {
		return
	}
	if release := b.held[r.target]; release != nil && (r.Step == stepHold || r.Step == stepRelease) {
		release()
		delete(b.held, r.target)
	}
	switch r.Step {
	case stepHold:
		held, release := context.WithTimeout(ctx, holdLimit)
		b.held[r.target] = release
		go b.answer(held, r, msg)
	case stepCheckpoint, stepConfirm:
		go b.answer(ctx, r, msg)
	case stepRelease:
	}
}

func (b *barrier) answer(ctx context.Context, r request, msg *nats.Msg) {
	limited, cancel := context.WithTimeout(ctx, stepLimit/2) // the rest is for the disk and the network
	defer cancel()
	m, ok := unexported.MachineOf(b.Server, r.Account, r.Stream)
	resp := response{Replica: ok}
	switch {
	case !ok:
	case r.Step == stepHold:
		if node := m.Node(); node != nil {
			holdWrites(ctx, m, node)
			resp.Index = drain(limited, node)
		}
	case r.Step == stepConfirm:
		reach(limited, unexported.MetaNode(b.Server), r.Index)
	default:
		reach(limited, m.Node(), r.Index)
		if err := b.Checkpoint(m); err != nil {
			b.Log.Warn("cannot make a stream durable before its edit", "stream", r.Stream, "error", err)
		}
	}
	body, _ := json.Marshal(resp) // cannot fail
	_ = msg.Respond(body)         // the step has a time limit
}

// holdWrites keeps a leader from proposing until ctx ends.
func holdWrites(ctx context.Context, m unexported.Machine, node server.RaftNode) {
	if writes, err := m.Writes(); err == nil && node.Leader() {
		writes.Lock()
		context.AfterFunc(ctx, writes.Unlock)
	}
}

func reach(ctx context.Context, node server.RaftNode, index uint64) {
	if node == nil {
		return
	}
	await.Until(ctx, poll, func() bool {
		_, _, applied := node.Progress()
		return applied >= index
	})
}
