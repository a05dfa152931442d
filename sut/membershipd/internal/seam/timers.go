package seam

import (
	"errors"
	"reflect"
	"sync"
	"unsafe"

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
	stream   unsafe.Pointer
	proposed proposals

	// Remove deletes a message on all replicas. The caller must not hold [Machine.Writes].
	Remove server.StorageRemoveMsgHandler
}

// OnTimers has the store hand its timed messages to f instead of the stream.
func (m Machine) OnTimers(f func(Timers, Timed)) error {
	var errs []error
	store := reflect.ValueOf(m.Store())
	fields := structure{store.Type().Elem(), &errs}
	handler := reflect.TypeFor[server.ProcessJetStreamMsgHandler]()
	msg := structure{handler.In(0).Elem(), &errs}
	subject, header, body := find[string](msg, "subj"), find[[]byte](msg, "hdr"), find[[]byte](msg, "msg")
	seq, proposed := find[uint64](msg, "seq"), m.proposals(&errs)
	lock, remove := find[sync.RWMutex](fields, "mu"), find[server.StorageRemoveMsgHandler](fields, "rmcb")
	publish := find[server.ProcessJetStreamMsgHandler](fields, "pmsgcb")
	if err := errors.Join(errs...); err != nil {
		return err
	}
	at := store.UnsafePointer()
	lock.of(at).Lock()
	defer lock.of(at).Unlock()
	t := Timers{m.stream, proposed, *remove.of(at)}
	*(*func(unsafe.Pointer))(unsafe.Pointer(publish.of(at))) = func(p unsafe.Pointer) {
		f(t, Timed{*subject.of(p), *header.of(p), *body.of(p), *seq.of(p)})
	}
	return nil
}

// Leads reports whether this replica may write.
func (t Timers) Leads() bool { return !machineIsClustered(t.stream) || machineLeads(t.stream) }

// InFlight reports whether a message of a subject is proposed, and may not be stored yet.
func (t Timers) InFlight(subject string) bool { return t.proposed.count(subject) > 0 }

// Publish proposes or stores a message. The caller holds [Machine.Writes].
func (t Timers) Publish(m Timed) error {
	if machineIsClustered(t.stream) {
		return proposeMsg(t.stream, m.Subject, "", m.Header, m.Body, nil, true)
	}
	return processMsg(t.stream, m.Subject, "", m.Header, m.Body, 0, 0, nil, true, true)
}

//go:linkname machineLeads github.com/nats-io/nats-server/v2/server.(*stream).IsLeader
func machineLeads(stream unsafe.Pointer) bool

//go:linkname proposeMsg github.com/nats-io/nats-server/v2/server.(*stream).processClusteredInboundMsg
func proposeMsg(stream unsafe.Pointer, subject, reply string, header, body []byte, trace unsafe.Pointer,
	sourced bool) error

//go:linkname processMsg github.com/nats-io/nats-server/v2/server.(*stream).processJetStreamMsg
func processMsg(stream unsafe.Pointer, subject, reply string, header, body []byte, after uint64, time int64,
	trace unsafe.Pointer, sourced, isolated bool) error
