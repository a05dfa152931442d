package seam

import (
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/thw"
)

// This file resets the state that the server derives from a replica's contents, such as expiry times and check floors.
// When a resync replaces the contents, that state would otherwise be applied to the new contents.
//
// A resync refills a replica (Member) from its leader. A consumer's check floor is the sequence below which it no
// longer looks for acked messages to remove. An early ack is one that reached this replica before its message. An
// expression such as *filesTTLs.of(s) is a private field of the server (layout.go).

// DerivedFiles lists the files, relative to a stream's directory, that a starting server trusts instead of reading the
// messages.
var DerivedFiles = []string{"msgs/index.db", "msgs/thw.db", "msgs/sched.db", "sources.db"}

// dropMessages empties a stream by truncating it to the given state, and resets its derived state. The server's
// truncation resets only the subject index and the duplicate window.
func (m Member) dropMessages(to *server.StreamReplicatedState) error {
	if err := prepareForWALReplay(m.stream, to); err != nil {
		return err
	}
	clearTTLsAndSchedules(m.Store())
	m.ResetDerivedState()
	return nil
}

// clearTTLsAndSchedules forgets the per-message TTLs and schedules of an emptied store. They are kept by sequence, so
// they would apply to the next messages that get those sequences.
func clearTTLsAndSchedules(store server.StreamStore) {
	lock := fieldsOf(store).lock
	lock.Lock()
	defer lock.Unlock()
	var ttls *thw.HashWheel
	if store.Type() == server.FileStorage {
		ttls = *filesTTLs.of(pointerIn[fileStore](store))
	} else {
		ttls = *memoryTTLs.of(pointerIn[memStore](store))
	}
	if ttls != nil {
		*ttls = *thw.NewHashWheel()
	}
	if schedules := schedulesOf(store); schedules != nil {
		*schedulesDue.of(schedules) = thw.NewHashWheel()
		clear(*schedulesBySubject.of(schedules))
		clear(*schedulesBySeq.of(schedules))
	}
}

// ResetDerivedState resets what the server has derived from a replica's previous contents: early acks, check floors and
// num_pending. For a stream, it covers all of the stream's consumers.
//
// The check floor (see [Ledger.InterestFloor]) matters most. It advances past missing messages and never moves back, so
// an interest stream would remove those messages as soon as they are restored.
func (m Member) ResetDerivedState() {
	streamLock.of(m.stream).Lock()
	clear(*streamPreAcks.of(m.stream)) // safe, because the leader also proposes these removals
	streamLock.of(m.stream).Unlock()
	reset := func(l Ledger) {
		*l.InterestFloor() = 0
		if leads := l.Term() != 0; leads {
			l.RecountPending()
		}
	}
	if m.consumer != nil {
		Ledger{m.consumer}.WithLock(reset)
	} else {
		m.StreamReplica().Consumers().All(reset)
	}
}
