package calls

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nuid"

	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// parkFor postpones a redelivery for good.
const parkFor = 10 * 365 * 24 * time.Hour

// leader is one term of a consumer on this node. The consumer's lock guards it.
//
// The server takes the removal of a pending message for its ack. With the ack policy all, that covers
// the messages before it. So such a message is parked until those are acknowledged. The leader's memory
// lacks it, so that the server does not see the removal. The stores keep it, so that a client's ack of it
// counts. Its ack wait never ends, because a failed redelivery is taken for an ack too.
//
// nats-server 2.15.4 marks such an ack as "only this one". 2.15.3 ignores the mark, as a follower and when it
// applies its log after a rollback. So a leader parks on both.
type leader struct {
	seam.Ledger

	stored  server.SequencePair // as delivered, when keepHeld looked last
	term    uint64
	shared  int64 // the stores know the ack waits that began until then
	parked  map[uint64]*server.Pending
	from    map[uint64]*server.Pending // the server's map that had them; see renewed
	gone    uint64                     // from the stream, at the last recount
	scanned bool                       // for removals before this term
	counted bool                       // see recount
	checked bool                       // see countBetweenWrites
	listed  bool                       // see passRemoved
	due     bool                       // a call of release is on its way
}

// leaderOf returns nil for a follower.
func (s *stream) leaderOf(c seam.Ledger) *leader {
	if c.Term() == 0 {
		return nil
	}
	if l, ok := s.leaders.Load(c); ok && l.(*leader).term == c.Term() {
		return l.(*leader)
	}
	l := &leader{Ledger: c, term: c.Term(), parked: map[uint64]*server.Pending{}}
	s.leaders.Store(c, l)
	return l
}

// removed handles the removal of a message in place of the server; of any messages for 0.
func (s *stream) removed(c seam.Ledger, only uint64) {
	if s.paced(c) {
		if l := s.leaderOf(c); l != nil {
			l.keepHeld(s)
			s.lowerFloor(c) // a purge acknowledges the pending messages below it
			go s.afterPurge(c, func() { l.keepHeld(s) })
		}
	}
	if !s.set.On(workaround.AckAllRemoved) {
		return
	}
	cumulative := c.Config().AckPolicy != server.AckExplicit
	if cumulative {
		s.postpone(c.Store(), only)
	}
	holes := s.holes(c.Pending(), only)
	if len(holes) == 0 {
		return
	}
	l := s.leaderOf(c)
	if l == nil {
		return
	}
	if l.renewed() {
		l.release()
	}
	l.from = c.Pending()
	for _, seq := range holes {
		s.set.Count(workaround.AckAllRemoved)
		a := c.Forget(seq)
		if cumulative {
			l.parked[seq] = &server.Pending{Sequence: a.ConsumerSeq, Timestamp: time.Now().Add(parkFor).UnixNano()}
			c.Postpone(a.ConsumerSeq, seq, l.parked[seq].Timestamp)
		} else {
			c.Ack(a.ConsumerSeq, seq)
		}
		if only != 0 {
			a.Type, a.ID, a.Time = server.JSConsumerDeliveryTerminatedAdvisoryType, nuid.Next(), time.Now().UTC()
			a.Stream, a.Reason = s.name, "Unacknowledged message was deleted"
			c.Announce(a)
		}
	}
	if cumulative && !l.due {
		l.due = true
		go s.afterPurge(c, l.release)
	}
}

func (s *stream) afterPurge(c seam.Ledger, f func()) {
	s.replica.Node() // waits for the stream's lock
	c.Locked(func(seam.Ledger) { f() })
}

// postpone prepares a replica for its election: the leader may fail before it has parked a message.
func (s *stream) postpone(store server.ConsumerStore, only uint64) {
	if state, err := store.BorrowState(); err == nil && state != nil {
		for _, seq := range s.holes(state.Pending, only) {
			_ = store.UpdateDelivered(state.Pending[seq].Sequence, seq, 1, time.Now().Add(parkFor).UnixNano()) // cannot fail
		}
	}
}

// holes returns the pending messages that are gone from behind the stream's first one, in order.
func (s *stream) holes(pending map[uint64]*server.Pending, only uint64) []uint64 {
	if len(pending) == 0 || only != 0 && pending[only] == nil {
		return nil
	}
	state, candidates := s.state(), []uint64{only}
	if only == 0 && state.NumDeleted > 0 {
		candidates = slices.Sorted(maps.Keys(pending))
	}
	return slices.DeleteFunc(candidates, func(seq uint64) bool {
		if seq <= state.FirstSeq || seq > state.LastSeq {
			return true
		}
		_, err := s.store.LoadMsg(seq, nil)
		return !seam.IsAbsent(err)
	})
}

// parkInherited takes a consumer that is just being elected. It reads the parked messages from its store next, and
// any purge would acknowledge them. So the stream applies nothing until they are parked again.
func (g *Guard) parkInherited(e seam.Event) {
	s, inherits := g.watch(nameOf(e)), false
	if s == nil || !s.opened.Load() {
		return
	}
	var consumer seam.Ledger
	s.ledgers.Named(e.Consumer, func(c seam.Ledger) { consumer, inherits = c, mayHaveParked(c) })
	if !inherits {
		return
	}
	s.isolation.RLock()
	go func() {
		defer s.isolation.RUnlock()
		ctx, cancel := context.WithTimeout(context.Background(), interval) // the election may fail
		defer cancel()
		await.Until(ctx, commitPoll, func() bool { return !s.awaitsScan(consumer) })
	}()
}

func mayHaveParked(c seam.Ledger) bool {
	state, err := c.Store().BorrowState()
	return c.Config().AckPolicy != server.AckExplicit && err == nil && state != nil && len(state.Pending) > 0
}

// awaitsScan scans a leader that has read its store. It is false for a consumer that has closed.
func (s *stream) awaitsScan(c seam.Ledger) (waits bool) {
	c.Locked(func(c seam.Ledger) {
		scanned := false
		if l := s.leaderOf(c); l != nil {
			scanned = l.scan(s)
		}
		waits = !scanned && mayHaveParked(c)
	})
	return waits
}

// scan handles the removals from before this term. It returns false until a message has been pending.
//
// A paused consumer is scanned when it resumes. Its replica may have lost a pending message that a resync brings
// back, and the scan would count that message as acknowledged. Only parked messages cannot wait; see parkInherited.
func (l *leader) scan(s *stream) bool {
	if l.scanned || len(l.Pending()) == 0 {
		return l.scanned
	}
	if !l.Paused() || hasParked(l.Pending()) {
		l.scanned = true
		s.removed(l.Ledger, 0)
	}
	return true
}

func hasParked(pending map[uint64]*server.Pending) bool {
	parkedAfter := time.Now().Add(parkFor / 2).UnixNano()
	for _, p := range pending {
		if p.Timestamp > parkedAfter {
			return true
		}
	}
	return false
}

func (l *leader) tend(s *stream) {
	if s.set.On(workaround.ListedRemoved) {
		l.passRemoved(s)
	}
	if l.Config().AckPolicy == server.AckNone {
		return
	}
	if s.set.On(workaround.AckAllStale) {
		s.vetAcks(l.Ledger) // for an ephemeral consumer, whose election has no hook
	}
	l.scan(s)
	l.release()
	if s.set.On(workaround.AckWait) {
		l.shareAckWaits(s)
	}
	if s.paced(l.Ledger) {
		l.keepHeld(s)
		s.mendPending(l.Ledger)
		l.BeforeAckWait(s.mendPending)
	}
}

// release acknowledges the parked messages that have no pending one before them. After a reset it drops the
// others: the stores no longer have them, and deliveries are numbered anew.
func (l *leader) release() {
	l.due = false
	if len(l.parked) == 0 || l.Term() != l.term {
		return
	}
	if l.renewed() {
		defer clear(l.parked)
	} else {
		l.storeParked()
	}
	first := l.FirstPending()
	for _, seq := range slices.Sorted(maps.Keys(l.parked)) {
		if seq < first {
			l.Ack(l.parked[seq].Sequence, seq)
			delete(l.parked, seq)
		}
	}
}

// renewed reports whether the server has replaced its map of pending messages since the last one was parked. It
// does so at a reset, and may when none is left.
func (l *leader) renewed() bool {
	return reflect.ValueOf(l.from).Pointer() != reflect.ValueOf(l.Pending()).Pointer()
}

// storeParked makes the leader's store equal to the others again. A purge overwrites it from memory.
func (l *leader) storeParked() {
	state, err := l.Store().State()
	if err != nil || len(state.Pending) == 0 {
		return
	}
	before := len(state.Pending)
	for seq, p := range l.parked {
		if seq > state.AckFloor.Stream && seq <= state.Delivered.Stream {
			state.Pending[seq] = p
		}
	}
	if len(state.Pending) > before {
		_ = l.Store().Update(state) // the next tick tries again
	}
}

func (s *stream) vetAcks(c seam.Ledger) {
	c.VetAcks(func() { s.set.Count(workaround.AckAllStale) })
}
