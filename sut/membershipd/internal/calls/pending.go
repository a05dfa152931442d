package calls

import (
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

const (
	// recountPause is how many times longer a stream waits for its next recounts than the last ones took.
	recountPause = 100
	takeOffice   = 50 * time.Millisecond // from the notice of an election until the server has counted
)

// countSoon takes a consumer that is just being elected.
func (s *stream) countSoon(c seam.Ledger) {
	before := s.state()
	time.AfterFunc(takeOffice, func() {
		if now := s.state(); now.Msgs != before.Msgs || now.LastSeq != before.LastSeq {
			s.countBetweenWrites(c)
		}
	})
}

// countBetweenWrites corrects num_pending once in a term, for a stream that may never rest.
func (s *stream) countBetweenWrites(c seam.Ledger) {
	s.isolation.RLock()
	defer s.isolation.RUnlock()
	c.Locked(func(c seam.Ledger) {
		if l := s.leaderOf(c); l != nil && !l.checked {
			l.checked = l.count(s)
		}
	})
}

// recount corrects num_pending while the stream rests: in each term, and after removals. The server follows the
// store's reports. These repeat what it has counted at an election, or for a client's request, if the store changed
// in that moment. With the policy last_per_subject it also leaves out messages that it will deliver.
func (l *leader) recount(s *stream) {
	msgs, last := s.size[0], s.size[1]
	if l.counted && (l.gone == last-msgs || time.Now().Before(s.recountAt)) {
		return
	}
	began := time.Now()
	l.counted, l.gone = l.count(s), last-msgs
	s.counting += time.Since(began)
}

// count returns false if it is too early.
func (l *leader) count(s *stream) bool {
	before := l.Undelivered()
	counted := l.Recount()
	s.set.CountIf(l.Undelivered() != before, workaround.PendingCount)
	return counted
}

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
		s.set.CountIf(seam.IsAbsent(err), workaround.ListedRemoved)
		return seam.IsAbsent(err)
	})
	if l.listed || l.Listing() { // it waits after the last one, too
		l.Wake()
	}
	l.listed = l.Listing()
}
