package seam

import (
	"github.com/nats-io/nats-server/v2/server"
)

// Timed is a message that a timer of a store has made: a delete marker, or the message of a schedule.
type Timed struct {
	Subject      string
	Header, Body []byte
	Schedule     uint64 // the sequence of its schedule; 0 for a marker
}

// Timers is the way of [Timed] messages into a stream.
type Timers struct {
	stream *stream

	// Remove deletes a message on all replicas. The caller must not hold [Machine.Writes].
	Remove server.StorageRemoveMsgHandler
}

// OnTimers has the store hand its timed messages to f instead of the stream.
func (m Machine) OnTimers(f func(Timers, Timed)) {
	s := fieldsOf(m.Store())
	s.lock.Lock()
	defer s.lock.Unlock()
	t := Timers{m.stream, *s.remove}
	*s.publish = func(p *inMsg) { f(t, Timed{*inSubject.of(p), *inHeader.of(p), *inBody.of(p), *inSeq.of(p)}) }
}

// Leads reports whether this replica may write.
func (t Timers) Leads() bool { return !machineIsClustered(t.stream) || machineLeads(t.stream) }

// InFlight reports whether a message of a subject is proposed, and may not be stored yet.
func (t Timers) InFlight(subject string) bool { return Machine{t.stream}.proposed(subject) > 0 }

// Publish proposes or stores a message. The caller holds [Machine.Writes].
func (t Timers) Publish(m Timed) error {
	if machineIsClustered(t.stream) {
		return proposeMsg(t.stream, m.Subject, "", m.Header, m.Body, nil, true)
	}
	return processMsg(t.stream, m.Subject, "", m.Header, m.Body, 0, 0, nil, true, true)
}
