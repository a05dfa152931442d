package calls

import "github.com/unibus/unibus/sut/membershipd/internal/unexported"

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

// passRemoved keeps a consumer with the policy last_per_subject going. The server lists its first messages when it
// creates it. At each one that has been removed since, it waits for the next publish or pull.
func (l *leader) passRemoved(s *stream) {
	l.PassListed(func(seq uint64) bool {
		_, err := s.store.LoadMsg(seq, nil)
		return unexported.IsAbsent(err)
	})
	if l.listed || l.Listing() { // it waits after the last one, too
		l.Wake()
	}
	l.listed = l.Listing()
}
