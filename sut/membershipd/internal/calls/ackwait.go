package calls

import (
	"maps"
	"slices"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// shareAfter is how long a message is pending before the stores learn when it was delivered. Most acks
// come sooner, and cost nothing.
const shareAfter = time.Second

// shareAckWaits tells all stores when ack waits began. The server gives them the time of the message in
// place of that of its delivery, so the next leader would deliver an old message again at once.
func (l *leader) shareAckWaits(s *stream) {
	until := time.Now().Add(-shareAfter).UnixNano()
	for seq, p := range l.Pending() {
		if l.shared < p.Timestamp && p.Timestamp <= until && !l.Overdue(seq) {
			s.set.Count(workaround.AckWait)
			l.Postpone(p.Sequence, seq, p.Timestamp)
		}
	}
	l.shared = until
}

// beginAckWaits prepares the store of a new leader: an ack wait that was not shared in time begins now.
func (s *stream) beginAckWaits(c seam.Ledger) {
	state, err := c.Store().State()
	if err != nil {
		return // the server reads it next, and reports that
	}
	now := time.Now().UnixNano()
	for _, seq := range slices.Sorted(maps.Keys(state.Pending)) { // each block is loaded once
		p := state.Pending[seq]
		if msg, err := seam.Read(s.store.LoadMsg(seq, nil)); err == nil && msg.Time == p.Timestamp {
			s.set.Count(workaround.AckWait)
			_ = c.Store().UpdateDelivered(p.Sequence, seq, 1, now) // cannot fail
		}
	}
}
