package calls

import (
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file keeps the replicas of an empty mirror at the same sequence (workaround MirrorStart).
//
// If the origin stream starts at sequence 100, the leader of an empty mirror advances its own store to 99 without
// telling the followers (nats-server's setupMirrorConsumer purges the store directly). The next gap or message that it
// proposes does not fit their stores, and they stop. So the leader first proposes a skip to its own last sequence.
//
// A skip is a Raft entry that advances each replica's last sequence without storing a message.

// mirror is the state for a replicated mirror that this node leads or has led.
type mirror struct {
	node     server.RaftNode
	lastSkip atomic.Uint64 // the sequence of the latest skip proposed in this term
}

// prepareMirrorLeader prepares a replicated mirror just before this node becomes its leader.
func (s *stream) prepareMirrorLeader() {
	node := s.replica.Group() // the stream's Raft node; nil if it is not replicated
	if node == nil || s.replica.Config().Mirror == nil {
		return
	}
	// A mirror with one replica moves past a message that its limits reject. After a scale-up, the
	// next gap would then fit no replica's store, so fetch such messages again.
	s.replica.RewindMirror()
	if m := s.mirror.Load(); m != nil && m.node == node {
		m.lastSkip.Store(0) // the callback from an earlier term is still installed
		return
	}
	m := &mirror{node: node}
	s.mirror.Store(m)
	// The callback runs before each proposal. It returns the sequence to skip to first, or 0 for no skip.
	seam.SkipBefore(node, func() uint64 {
		state := s.state()
		if state.Msgs > 0 {
			return 0
		}
		if before := m.lastSkip.Swap(state.LastSeq); before == state.LastSeq { // already proposed
			return 0
		}
		s.workarounds.CountIf(state.LastSeq > 0, workaround.MirrorStart)
		return state.LastSeq
	})
}

// proposeMirrorStart runs on every tick. It proposes the skip for an empty mirror, so that the replicas agree even if
// no message follows.
func (s *stream) proposeMirrorStart() {
	m := s.mirror.Load()
	if m == nil || !m.node.Leader() || s.replica.Config().Mirror == nil {
		return
	}
	if state := s.state(); state.Msgs == 0 && state.LastSeq > m.lastSkip.Load() {
		s.workarounds.Count(workaround.MirrorStart)
		_ = seam.ProposeSkip(m.node, state.LastSeq) // the next tick tries again
	}
}
