package calls

import (
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// mirror is a replicated mirror that this node has led.
//
// The leader of an empty mirror moves its own store up to the origin's first message, and tells no
// follower. Its next gap or message would not fit their stores. So a skip to that sequence goes first.
type mirror struct {
	node   server.RaftNode
	shared atomic.Uint64 // the latest skip of this term
}

// leadMirror runs before this node leads the stream.
func (s *stream) leadMirror() {
	node := s.replica.Group()
	if node == nil || s.replica.Config().Mirror == nil {
		return
	}
	// A single replica passes a message that its limits refuse. After a scale-up, the next gap would fit no store.
	s.replica.RewindMirror()
	if m := s.mirror.Load(); m != nil && m.node == node {
		m.shared.Store(0)
		return
	}
	m := &mirror{node: node}
	s.mirror.Store(m)
	seam.SkipBefore(node, func() uint64 {
		state := s.state()
		if state.Msgs > 0 {
			return 0
		}
		if before := m.shared.Swap(state.LastSeq); before == state.LastSeq {
			return 0
		}
		s.set.CountIf(state.LastSeq > 0, workaround.MirrorStart)
		return state.LastSeq
	})
}

// shareStart makes the replicas equal even if nothing follows.
func (s *stream) shareStart() {
	m := s.mirror.Load()
	if m == nil || !m.node.Leader() || s.replica.Config().Mirror == nil {
		return
	}
	if state := s.state(); state.Msgs == 0 && state.LastSeq > m.shared.Load() {
		s.set.Count(workaround.MirrorStart)
		_ = seam.ProposeSkip(m.node, state.LastSeq) // the next tick tries again
	}
}
