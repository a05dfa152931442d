package calls

import (
	"cmp"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/unexported"
)

const commitPoll = 2 * time.Millisecond

// orderTimers puts delete markers and the messages of schedules in order with the clients' writes. Each
// empties a subject when it is stored, which a client may have written since the timer looked.
func (s *stream) orderTimers() error {
	writes, err := s.replica.Writes()
	if err != nil {
		return nil //nolint:nilerr // nats-server 2.15.0, which only tests of upgrades embed
	}
	return s.replica.OnTimers(func(t unexported.Timers, m unexported.Timed) {
		// Such a marker would empty another subject.
		if m.Schedule == 0 && storedSubject(s.replica.Config().SubjectTransform, m.Subject) != m.Subject {
			if last := s.last(m.Subject); last.Expired(new(s.replica.Config()), time.Now()) {
				t.Remove(last.Seq)
			}
			return
		}
		for poll := time.Tick(commitPoll); t.Leads() && !s.fire(writes, t, m); {
			<-poll
		}
	})
}

// fire publishes a message, or drops one that is outdated. It returns false while a proposal leaves that open.
func (s *stream) fire(writes sync.Locker, t unexported.Timers, m unexported.Timed) bool {
	subject := cmp.Or(unexported.Header(m.Header, server.JSScheduler), m.Subject)
	writes.Lock()
	defer writes.Unlock()
	node := s.replica.Node()
	undecided := node != nil && t.InFlight(subject) && !unexported.Drained(node) // before the store is read
	if s.outdates(s.last(subject), m) {
		return true
	}
	if !undecided {
		t.Publish(m)
	}
	return !undecided
}

// outdates takes the last message of the subject that m would empty.
func (s *stream) outdates(last *unexported.Message, m unexported.Timed) bool {
	switch {
	case last == nil:
		return false
	case m.Schedule == 0:
		return !last.Expired(new(s.replica.Config()), time.Now())
	}
	// The message of another schedule does not replace this one.
	return last.Seq > m.Schedule && unexported.Header(last.Header, server.JSScheduler) == ""
}

// last returns nil if the store gives no message of the subject.
func (s *stream) last(subject string) *unexported.Message {
	m, err := unexported.Read(s.store.LoadLastMsg(subject, nil))
	if err != nil {
		return nil
	}
	return m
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
