package calls

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nuid"

	"github.com/unibus/unibus/sut/base/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file holds the state of a consumer leader, and handles the removal of messages that are still
// pending (workaround AckAllRemoved).
//
// nats-server (consumer.decStreamPending) treats the removal of a pending message as an ack of that message. With the
// ack policy "all", the ack also covers every earlier message: if 1, 2 and 3 are pending and 3 is deleted, then 1 and 2
// are never redelivered. To prevent that, the removed message is parked until all earlier messages have been acked:
//   - It is taken out of the leader's in-memory pending map, so that the server does not notice the
//     removal.
//   - It stays pending in the consumer stores, so that a client's ack of it still counts.
//   - Its ack wait is moved far into the future, because the server also treats a failed redelivery
//     as an ack.
//
// nats-server 2.15.4 marks such an ack as covering only one message. But 2.15.3 ignores the mark, both
// as a follower and when it replays its log after a rollback, so leaders park messages on both
// versions.
//
// A seam.Ledger is the delivery state of one local consumer replica. The leader has that state twice: in memory
// (Pending) and in its consumer store (Store), which is replicated and is all that a follower has.

// anyRemoved is a value for removedSeq, which means that any messages may have been removed.
const anyRemoved = 0

// parkedAckDelay is how far the ack wait of a parked message is moved into the future.
const parkedAckDelay = 10 * 365 * 24 * time.Hour

// consumerLeader is the state that the workarounds keep for one term in which this node leads a
// consumer. It is guarded by the consumer's lock.
type consumerLeader struct {
	seam.Ledger

	term uint64 // the state is valid only while Ledger.Term returns this

	parked           map[uint64]*server.Pending // by stream sequence
	parkedFrom       map[uint64]*server.Pending // the server's pending map when a message was last parked
	releaseScheduled bool                       // a goroutine is about to call releaseParked
	removalsScanned  bool                       // removals from before this term have been handled

	// The remaining fields belong to other workarounds: ackwait.go and pending.go.
	ackWaitsSyncedUpTo     int64  // delivery times up to this one (Unix ns) are replicated
	removedAtRecount       uint64 // the stream's LastSeq minus Msgs at the last recount
	recountedWhileIdle     bool   // recountIfDue has corrected num_pending
	recountedBetweenWrites bool   // recountBetweenWrites has corrected num_pending
	hadSkipList            bool   // the consumer had a skip list at the last skipRemoved
}

// consumerLeaderOf returns the state for the consumer's current term, or nil if this replica does not lead.
// The consumer must be locked.
func (s *stream) consumerLeaderOf(c seam.Ledger) *consumerLeader {
	if c.Term() == 0 { // a follower
		return nil
	}
	if l, ok := s.consumerLeaders.Load(c); ok && l.(*consumerLeader).term == c.Term() {
		return l.(*consumerLeader)
	}
	l := &consumerLeader{Ledger: c, term: c.Term(), parked: map[uint64]*server.Pending{}}
	s.consumerLeaders.Store(c, l)
	return l
}

// handleRemoval updates a locked consumer after the message with sequence removedSeq was removed from
// the stream, and before the server tells the consumer. removedSeq may be anyRemoved.
func (s *stream) handleRemoval(c seam.Ledger, removedSeq uint64) {
	if s.needsPacingFix(c) {
		s.protectPaced(c) // a separate workaround; see paced.go
	}
	if s.workarounds.On(workaround.AckAllRemoved) {
		s.parkRemoved(c, removedSeq)
	}
}

// parkRemoved parks the pending messages that were removed from the stream. With the ack policy "explicit", an ack
// covers no other message, so it acks them at once instead. The arguments are as for handleRemoval.
func (s *stream) parkRemoved(c seam.Ledger, removedSeq uint64) {
	cumulative := c.Config().AckPolicy != server.AckExplicit
	if cumulative {
		s.parkInStore(c.Store(), removedSeq)
	}
	removed := s.removedPending(c.Pending(), removedSeq)
	if len(removed) == 0 {
		return
	}
	l := s.consumerLeaderOf(c)
	if l == nil {
		return
	}
	if l.pendingMapReplaced() { // settle the messages from the old map before parking any from the new one
		l.releaseParked()
	}
	l.parkedFrom = c.Pending()
	for _, seq := range removed {
		s.workarounds.Count(workaround.AckAllRemoved)
		advisory := c.DropPending(seq) // takes the message out of the in-memory pending map
		consumerSeq := advisory.ConsumerSeq
		if cumulative {
			ackWaitStart := time.Now().Add(parkedAckDelay).UnixNano()
			l.parked[seq] = &server.Pending{Sequence: consumerSeq, Timestamp: ackWaitStart}
			c.SetAckWaitStart(consumerSeq, seq, ackWaitStart)
		} else {
			c.AckOnAllReplicas(consumerSeq, seq)
		}
		if removedSeq != anyRemoved { // the server can no longer send its own advisory for this message
			s.adviseDeleted(c, advisory)
		}
	}
	if cumulative && !l.releaseScheduled {
		l.releaseScheduled = true
		go s.afterPurge(c, l.releaseParked)
	}
}

// adviseDeleted completes and publishes the advisory that a pending message was deleted.
func (s *stream) adviseDeleted(c seam.Ledger, advisory server.JSConsumerDeliveryTerminatedAdvisory) {
	advisory.Type = server.JSConsumerDeliveryTerminatedAdvisoryType
	advisory.ID = nuid.Next()
	advisory.Time = time.Now().UTC()
	advisory.Stream = s.name
	advisory.Reason = "Unacknowledged message was deleted"
	c.AdviseTerminated(advisory)
}

// afterPurge calls f with the consumer locked, after any purge in progress has released the stream's lock.
func (s *stream) afterPurge(c seam.Ledger, f func()) {
	s.replica.Node() // waits for the stream's lock
	c.WithLock(func(seam.Ledger) { f() })
}

// parkInStore moves the ack waits of removed messages into the future in the local store. Every
// replica does this, because the leader may fail before it has parked the messages.
func (s *stream) parkInStore(store server.ConsumerStore, removedSeq uint64) {
	if state, err := store.BorrowState(); err == nil && state != nil {
		for _, seq := range s.removedPending(state.Pending, removedSeq) {
			// With a delivery count of 1, the store changes only the timestamp of a pending message.
			parkedUntil := time.Now().Add(parkedAckDelay).UnixNano()
			_ = store.UpdateDelivered(state.Pending[seq].Sequence, seq, 1, parkedUntil) // cannot fail
		}
	}
}

// removedPending returns, in order, the pending sequences that are interior deletes: above the
// stream's first sequence, but no longer stored. If removedSeq is not anyRemoved, it considers only
// that sequence.
func (s *stream) removedPending(pending map[uint64]*server.Pending, removedSeq uint64) []uint64 {
	if len(pending) == 0 {
		return nil
	}
	if removedSeq != anyRemoved && pending[removedSeq] == nil {
		return nil
	}
	state := s.state()
	candidates := []uint64{removedSeq}
	if removedSeq == anyRemoved && state.NumDeleted > 0 {
		candidates = slices.Sorted(maps.Keys(pending))
	}
	// Removals from the front need no parking, because no earlier message is left for their ack to cover.
	return slices.DeleteFunc(candidates, func(seq uint64) bool {
		if seq <= state.FirstSeq || seq > state.LastSeq {
			return true
		}
		_, err := s.store.LoadMsg(seq, nil)
		return !seam.IsAbsent(err)
	})
}

// parkInherited parks again the messages that an earlier leader had parked. It runs during the
// consumer's election, just before the server loads all pending messages, including the parked ones,
// from the store. Any purge would then ack them, so the stream's writes are blocked until the new
// leader has scanned its pending messages.
func (g *Guard) parkInherited(e seam.Event) {
	s := g.openedStream(nameOf(e))
	if s == nil {
		return
	}
	var consumer seam.Ledger
	var inherits bool
	s.ledgers.WithConsumer(e.Consumer, func(c seam.Ledger) {
		consumer = c
		inherits = mayHaveParked(c)
	})
	if !inherits {
		return
	}
	s.isolationLock.RLock() // blocks the stream's publishes, deletions and purges
	go func() {
		defer s.isolationLock.RUnlock()
		ctx, cancel := context.WithTimeout(context.Background(), tickInterval) // the election may fail
		defer cancel()
		await.Until(ctx, commitPollInterval, func() bool { return s.tryScanRemovals(consumer) })
	}()
}

// mayHaveParked reports whether the consumer's store can contain parked messages.
func mayHaveParked(c seam.Ledger) bool {
	state, err := c.Store().BorrowState()
	hasPending := err == nil && state != nil && len(state.Pending) > 0
	return hasPending && c.Config().AckPolicy != server.AckExplicit
}

// tryScanRemovals calls scanRemovals if the consumer leads. It reports whether the stream's writes may resume, because
// the scan is done, no message can be parked, or the consumer is closed.
func (s *stream) tryScanRemovals(c seam.Ledger) (done bool) {
	done = true // WithLock skips a closed consumer
	c.WithLock(func(c seam.Ledger) {
		l := s.consumerLeaderOf(c)
		scanned := l != nil && l.scanRemovals(s)
		done = scanned || !mayHaveParked(c)
	})
	return done
}

// scanRemovals handles, once per term, the pending messages that were removed before the term began.
// It returns false as long as no message has been pending, because the server may not have loaded the
// store yet.
//
// The scan of a paused consumer is put off until the consumer resumes. The stream replica may have
// lost a pending message that a resync will bring back, and the scan would ack that message. The
// exception is a consumer with parked messages, which cannot wait; see parkInherited.
func (l *consumerLeader) scanRemovals(s *stream) bool {
	if l.removalsScanned || len(l.Pending()) == 0 {
		return l.removalsScanned
	}
	if !l.Paused() || hasParked(l.Pending()) {
		l.removalsScanned = true
		s.handleRemoval(l.Ledger, anyRemoved)
	}
	return true
}

// hasParked reports whether any pending message has the far-future timestamp of a parked message.
func hasParked(pending map[uint64]*server.Pending) bool {
	parkedAfter := time.Now().Add(parkedAckDelay / 2).UnixNano()
	for _, p := range pending {
		if p.Timestamp > parkedAfter {
			return true
		}
	}
	return false
}

// tick does the periodic work for a consumer that this node leads.
func (l *consumerLeader) tick(s *stream) {
	if s.workarounds.On(workaround.TrimSkipList) {
		l.skipRemoved(s) // see pending.go
	}
	s.checkUnusedStart(l.Ledger) // see start_time.go
	if l.Config().AckPolicy == server.AckNone {
		return
	}
	if s.workarounds.On(workaround.AckAllStale) {
		s.correctAcks(l.Ledger) // the election of an ephemeral consumer fires no hook
	}
	l.scanRemovals(s)
	l.releaseParked()
	if s.workarounds.On(workaround.AckWait) {
		l.replicateAckWaits(s) // see ackwait.go
	}
	if s.needsPacingFix(l.Ledger) {
		s.reapplyAcks(l.Ledger)
		s.protectPaced(l.Ledger)
	}
}

// releaseParked acks the parked messages that no longer have a pending message before them. After a
// consumer reset it also forgets the remaining ones, because the stores no longer have them and
// deliveries are renumbered.
func (l *consumerLeader) releaseParked() {
	l.releaseScheduled = false
	if len(l.parked) == 0 || l.Term() != l.term {
		return
	}
	if l.pendingMapReplaced() {
		defer clear(l.parked)
	} else {
		l.storeParked()
	}
	firstPending := l.FirstPending()
	for _, seq := range slices.Sorted(maps.Keys(l.parked)) {
		if seq < firstPending {
			l.AckOnAllReplicas(l.parked[seq].Sequence, seq)
			delete(l.parked, seq)
		}
	}
}

// pendingMapReplaced reports whether the server has replaced its pending map since a message was last
// parked. The server does so when the consumer is reset, and may do so when the map becomes empty.
func (l *consumerLeader) pendingMapReplaced() bool {
	// Go cannot compare maps for identity with ==.
	return reflect.ValueOf(l.parkedFrom).Pointer() != reflect.ValueOf(l.Pending()).Pointer()
}

// storeParked puts the parked messages back into the leader's store. A purge overwrites that store
// with the leader's in-memory state, which lacks them, while the followers' stores keep them.
func (l *consumerLeader) storeParked() {
	state, err := l.Store().State()
	if err != nil || len(state.Pending) == 0 {
		return
	}
	before := len(state.Pending)
	for seq, p := range l.parked {
		if awaitsAck := seq > state.AckFloor.Stream && seq <= state.Delivered.Stream; awaitsAck {
			state.Pending[seq] = p
		}
	}
	if len(state.Pending) > before {
		_ = l.Store().Update(state) // the next tick tries again
	}
}

// correctAcks turns on the workaround AckAllStale for a consumer. It corrects acks of messages that are no longer
// pending, after which a consumer with the ack policy "all" would ignore valid acks.
func (s *stream) correctAcks(c seam.Ledger) {
	c.CorrectAcks(func() { s.workarounds.Count(workaround.AckAllStale) })
}
