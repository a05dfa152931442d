package calls

import (
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file corrects a consumer's num_pending (workaround PendingCount), and keeps a last_per_subject
// consumer from stalling at a removed message (workaround TrimSkipList).
//
// nats-server counts a consumer's undelivered messages (consumer.streamNumPending) at an election or on a client's
// request, and then adjusts the count on each notification from the stream's store (as in consumer.decStreamPending).
// If the store changes while the server is counting, that change is counted twice, and the count stays wrong. With
// last_per_subject, the server also leaves out messages that it will deliver. The fix is to count again at a moment
// when the store is not changing.

const (
	// recountPauseFactor limits the cost of recounting: a stream waits this many times as long as its
	// last recounts took before it repeats them.
	recountPauseFactor = 100
	// electionCountDelay is the time allowed from the election event until the server has made its own count.
	electionCountDelay = 50 * time.Millisecond
)

// recountAfterElection runs when the local consumer replica c becomes the leader, and counts again shortly afterwards
// if the stream has changed in the meantime.
func (s *stream) recountAfterElection(c seam.Ledger) {
	before := s.state()
	time.AfterFunc(electionCountDelay, func() {
		if now := s.state(); now.Msgs != before.Msgs || now.LastSeq != before.LastSeq {
			s.recountBetweenWrites(c)
		}
	})
}

// recountBetweenWrites corrects num_pending at most once per term, with the stream's writes blocked. It
// covers streams that are never idle.
func (s *stream) recountBetweenWrites(c seam.Ledger) {
	s.isolationLock.RLock() // the server holds this lock exclusively during each write
	defer s.isolationLock.RUnlock()
	c.WithLock(func(c seam.Ledger) {
		if l := s.consumerLeaderOf(c); l != nil && !l.recountedBetweenWrites { // l lasts for one term of leadership
			l.recountedBetweenWrites = l.recountPending(s)
		}
	})
}

// recountIfDue corrects num_pending while the stream is idle: once in each term, and again after
// messages were removed.
func (l *consumerLeader) recountIfDue(s *stream) {
	removed := s.lastSample.lastSeq - s.lastSample.msgs // grows with each removal, but not with a publish
	if l.recountedWhileIdle {
		nothingRemoved := l.removedAtRecount == removed
		if nothingRemoved || time.Now().Before(s.nextRecountAt) {
			return
		}
	}
	began := time.Now()
	l.recountedWhileIdle = l.recountPending(s)
	l.removedAtRecount = removed
	s.recountDuration += time.Since(began) // determines nextRecountAt; see recountPauseFactor
}

// recountPending recomputes num_pending from the stream's store. It returns false, and changes nothing, while a
// last_per_subject consumer is still delivering its initial messages.
func (l *consumerLeader) recountPending(s *stream) bool {
	before := l.NumPending()
	counted := l.RecountPending()
	s.workarounds.CountIf(l.NumPending() != before, workaround.PendingCount)
	return counted
}

// streamSample is the part of a stream's state that shows whether messages were added or removed.
type streamSample struct{ msgs, lastSeq uint64 }

// sampleIdle reports whether the stream has a leader and the local replica has not changed since the
// previous call.
func (s *stream) sampleIdle() bool {
	node := s.replica.Node()
	state := s.state()
	before := s.lastSample
	s.lastSample = streamSample{msgs: state.Msgs, lastSeq: state.LastSeq}
	return s.lastSample == before && (node == nil || !node.Leaderless())
}

// skipRemoved advances a last_per_subject consumer past removed messages. When the server creates such
// a consumer, it builds a skip list with the last sequence of each subject. At every listed message
// that has been removed since, the server would stall until the next publish or pull request.
func (l *consumerLeader) skipRemoved(s *stream) {
	l.TrimSkipList(func(seq uint64) bool {
		_, err := s.store.LoadMsg(seq, nil)
		s.workarounds.CountIf(seam.IsAbsent(err), workaround.TrimSkipList)
		return seam.IsAbsent(err)
	})
	if l.hadSkipList || l.HasSkipList() { // the server also stalls after the last listed message
		l.Wake()
	}
	l.hadSkipList = l.HasSkipList()
}
