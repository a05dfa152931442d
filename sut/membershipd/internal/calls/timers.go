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

const commitPoll = 2 * time.Millisecond

// scheduledReplaces says whether the message of one schedule ends another schedule on its subject, as any other does.
var scheduledReplaces = semver.Compare("v"+server.VERSION, "v2.15.4") >= 0

// orderTimers puts delete markers and the messages of schedules in order with the clients' writes. Each
// empties a subject when it is stored, which a client may have written since the timer looked.
func (s *stream) orderTimers() {
	if !s.set.On(workaround.TimerOrder) {
		return
	}
	writes := s.replica.Writes()
	s.replica.OnTimers(func(t seam.Timers, m seam.Timed) {
		// Such a marker would empty another subject.
		if m.Schedule == 0 && storedSubject(s.replica.Config().SubjectTransform, m.Subject) != m.Subject {
			s.expireLast(t, m.Subject)
			return
		}
		// The server ignores any refusal. Then nothing in a full stream would ever expire.
		err := s.fireInOrder(writes, t, m, 0)
		if m.Schedule == 0 && (errors.Is(err, server.ErrMaxMsgs) || errors.Is(err, server.ErrMaxBytes)) {
			_ = s.fireInOrder(writes, t, m, s.expireLast(t, m.Subject))
		}
	})
}

// expireLast begins to remove the last message of a subject if it has expired, and returns its sequence or 0.
func (s *stream) expireLast(t seam.Timers, subject string) uint64 {
	last, err := seam.ReadIfPresent(s.store.LoadLastMsg(subject, nil))
	if err != nil || !last.Expired(new(s.replica.Config()), time.Now()) {
		return 0
	}
	s.set.Count(workaround.TimerOrder)
	t.Remove(last.Seq)
	return last.Seq
}

// fireInOrder publishes a message, or drops one that is outdated. It takes the room of the sequence leaving, or 0.
func (s *stream) fireInOrder(writes sync.Locker, t seam.Timers, m seam.Timed, leaving uint64) error {
	for poll := time.Tick(commitPoll); t.Leads(); <-poll {
		if decided, err := s.fire(writes, t, m, leaving); decided {
			return err
		}
	}
	return nil
}

// fire returns false while a proposal leaves open whether the message is outdated.
func (s *stream) fire(writes sync.Locker, t seam.Timers, m seam.Timed, leaving uint64) (bool, error) {
	subject := cmp.Or(seam.Header(m.Header, server.JSScheduler), m.Subject)
	writes.Lock()
	defer writes.Unlock()
	if leaving > 0 {
		s.awaitRemoval(leaving)
	}
	node := s.replica.Node()
	undecided := node != nil && t.InFlight(subject) && !seam.Drained(node) // before the store is read
	last, err := seam.ReadIfPresent(s.store.LoadLastMsg(subject, nil))
	switch {
	case errors.Is(err, server.ErrStoreClosed):
		return true, err
	case err != nil:
		s.log.Error("a delete marker or a schedule does not fire: cannot read the message that it would remove",
			"subject", subject, "error", err)
		return true, err
	case s.outdates(last, m):
		s.set.Count(workaround.TimerOrder)
		return true, nil
	case undecided:
		return false, nil
	}
	return true, t.Publish(m)
}

// awaitRemoval gives up after a second.
func (s *stream) awaitRemoval(seq uint64) {
	for began, poll := time.Now(), time.Tick(commitPoll); time.Since(began) < interval; <-poll {
		if _, err := s.store.LoadMsg(seq, nil); err != nil {
			return
		}
	}
}

// outdates takes the last message of the subject that m would empty.
func (s *stream) outdates(last *seam.Message, m seam.Timed) bool {
	switch {
	case last == nil:
		return false
	case m.Schedule == 0:
		return !last.Expired(new(s.replica.Config()), time.Now())
	}
	return last.Seq > m.Schedule && (scheduledReplaces || seam.Header(last.Header, server.JSScheduler) == "")
}

// storedSubject returns the subject under which a stream with this rule stores a message.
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
