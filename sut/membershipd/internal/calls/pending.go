package calls

// recount corrects num_pending, once in a term. The server counts at the election, and then follows the store's
// reports. These repeat what it has counted if the stream's replica is still applying its log. With the policy
// last_per_subject it also leaves out messages that it will deliver.
func (l *leader) recount() { l.counted = l.counted || l.Recount() }

// atRest reports whether the stream has a leader, and its replica has not changed since the last call.
func (s *stream) atRest() bool {
	node, state, before := s.replica.Node(), s.state(), s.size
	s.size = [2]uint64{state.Msgs, state.LastSeq}
	return s.size == before && (node == nil || !node.Leaderless())
}
