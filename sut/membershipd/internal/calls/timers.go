package calls

import (
	"cmp"
	"errors"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"golang.org/x/mod/semver"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file orders the messages that a store's timers publish with the clients' writes (workaround TimerOrder).
//
// A subject delete marker, or the message of a schedule that fires, removes the earlier messages on a
// subject when it is stored. If a client writes to that subject after the timer has looked at it,
// nats-server removes the client's new message too. So timer messages are published with the stream's
// writes blocked, after checking the subject again, and are dropped if a newer write has superseded
// them.
//
// For example, the last value of key k expires, and the timer prepares a marker for k. A client then writes k again.
// Storing the marker now would remove the new value.

// commitPollInterval is the polling interval for short waits on the server, such as for a proposal to be applied.
const commitPollInterval = 2 * time.Millisecond

// scheduledReplaces reports whether a message produced by one schedule cancels another schedule on its
// target subject, as any other message does. That depends on the nats-server version.
var scheduledReplaces = semver.Compare("v"+server.VERSION, "v2.15.4") >= 0

// orderTimers routes the store's delete markers (handleRemovalOrSdm in nats-server) and scheduled messages
// (runMsgScheduling) through fireInOrder. The callback gets the message that a timer is about to publish, and a
// seam.TimerPublisher with which to publish and remove messages on the timer's behalf.
func (s *stream) orderTimers() {
	if !s.workarounds.On(workaround.TimerOrder) {
		return
	}
	writes := s.replica.WriteLock()
	s.replica.OnTimerMessages(func(t seam.TimerPublisher, m seam.TimerMessage) {
		// If the subject transform would move a marker to another subject, the marker would empty the
		// wrong subject. Expire the message without a marker.
		if m.IsMarker() && storedSubject(s.replica.Config().SubjectTransform, m.Subject) != m.Subject {
			s.expireLast(t, m.Subject)
			return
		}
		// A full stream with "discard: new" rejects its own markers. The server ignores that error, so
		// nothing would ever expire. Remove the expired message first, and retry the marker.
		const noRemoval = 0
		err := s.fireInOrder(writes, t, m, noRemoval)
		streamFull := errors.Is(err, server.ErrMaxMsgs) || errors.Is(err, server.ErrMaxBytes)
		if m.IsMarker() && streamFull {
			removingSeq := s.expireLast(t, m.Subject)
			_ = s.fireInOrder(writes, t, m, removingSeq)
		}
	})
}

// expireLast starts removing the last message on a subject if that message has expired. It returns the
// message's sequence, or 0 if it removes nothing.
func (s *stream) expireLast(t seam.TimerPublisher, subject string) uint64 {
	last, err := seam.ReadIfPresent(s.store.LoadLastMsg(subject, nil))
	if err != nil || !last.Expired(new(s.replica.Config()), time.Now()) {
		return 0
	}
	s.workarounds.Count(workaround.TimerOrder)
	t.Remove(last.Seq)
	return last.Seq
}

// fireInOrder publishes a timer message or drops it as superseded. It retries until that is decided,
// or until this replica no longer leads. If removingSeq is not 0, it first waits for the removal of that
// sequence to make room.
func (s *stream) fireInOrder(writes sync.Locker, t seam.TimerPublisher, m seam.TimerMessage, removingSeq uint64) error {
	// The message must not overtake a queued publish whose condition it would change; see expected_wildcard.go.
	wildcards, subject := s.wildcards.Load(), storedSubject(s.replica.Config().SubjectTransform, m.Subject)
	published := wildcards.announceTimer(subject)
	defer published()
	for poll := time.Tick(commitPollInterval); t.Leads(); <-poll {
		if wildcards.awaitsCheck(subject) {
			continue
		}
		if decided, err := s.tryFire(writes, t, m, removingSeq); decided {
			return err
		}
	}
	return nil
}

// tryFire makes one attempt for fireInOrder. It cannot decide while a write to the subject is proposed but not yet
// applied, because that write may supersede the timer message.
func (s *stream) tryFire(writes sync.Locker, t seam.TimerPublisher, m seam.TimerMessage,
	removingSeq uint64,
) (decided bool, _ error) {
	// The subject that m would empty: a scheduled message names its schedule's subject in a header.
	subject := cmp.Or(seam.Header(m.Header, server.JSScheduler), m.Subject)
	writes.Lock()
	defer writes.Unlock()
	if removingSeq > 0 {
		s.awaitRemoval(removingSeq)
	}
	node := s.replica.Node()
	// Check for proposed writes before reading the store. In the other order, both would miss a write that is applied
	// in between.
	writeInFlight := node != nil && t.InFlight(subject) && !seam.ProposalsApplied(node)
	last, err := seam.ReadIfPresent(s.store.LoadLastMsg(subject, nil))
	switch {
	case errors.Is(err, server.ErrStoreClosed):
		return true, err
	case err != nil:
		s.log.Error("a delete marker or a schedule does not fire: cannot read the message that it would remove",
			"subject", subject, "error", err)
		return true, err
	case s.supersedes(last, m):
		s.workarounds.Count(workaround.TimerOrder)
		return true, nil
	case writeInFlight:
		return false, nil
	}
	return true, t.Publish(m)
}

// awaitRemoval waits at most tickInterval, one second, for a message to disappear from the store.
func (s *stream) awaitRemoval(seq uint64) {
	for began, poll := time.Now(), time.Tick(commitPollInterval); time.Since(began) < tickInterval; <-poll {
		if _, err := s.store.LoadMsg(seq, nil); err != nil {
			return
		}
	}
}

// supersedes reports whether last, the last message on the subject that m would empty, must be kept, so that m has to
// be dropped. A marker is superseded by a message that has not expired, and a scheduled message by a write that came
// after its schedule.
func (s *stream) supersedes(last *seam.Message, m seam.TimerMessage) bool {
	switch {
	case last == nil:
		return false
	case m.IsMarker():
		return !last.Expired(new(s.replica.Config()), time.Now())
	}
	if last.Seq <= m.ScheduleSeq { // nothing was written after the schedule
		return false
	}
	fromClient := seam.Header(last.Header, server.JSScheduler) == ""
	return fromClient || scheduledReplaces
}

// storedSubject returns the subject under which a stream with the given subject transform stores a message.
func storedSubject(rule *server.SubjectTransformConfig, subject string) string {
	if rule == nil || rule.Destination == "" {
		return subject
	}
	transform, err := server.NewSubjectTransform(rule.Source, rule.Destination)
	if err != nil {
		return subject
	}
	stored, err := transform.Match(subject)
	if err != nil {
		return subject
	}
	return stored
}
