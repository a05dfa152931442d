package calls

import "github.com/nats-io/nats-server/v2/server"

// recount corrects num_pending, once in a term. The server counts at the election, and then follows the store's
// reports. These repeat what it has counted if the stream's replica is still applying its log.
func (l *leader) recount() {
	// With this policy, a count leaves out later messages on the same subject.
	if !l.counted && l.Config().DeliverPolicy != server.DeliverLastPerSubject {
		l.counted = true
		l.Recount()
	}
}

// atRest reports whether the replica of a replicated stream has a leader, and has not changed since the last call.
func (s *stream) atRest() bool {
	node, state, before := s.replica.Node(), s.state(), s.size
	s.size = [2]uint64{state.Msgs, state.LastSeq}
	return node != nil && s.size == before && !node.Leaderless()
}
