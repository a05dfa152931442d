package seam

import (
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// This file is part of group commit, in which several writes to a stream share one sync. Until that sync, no client
// may learn of them, so the stream's outgoing messages are intercepted in nats-server's send queue (stream.outq).
// outQueue has the hooks for that type of queue (queue.go), and an expression such as *outSubject.of(msg) reads a
// private field of the server (layout.go).

// An Outbox can hold back what a stream sends: publish acks, deliveries, republished messages and responses to direct
// gets. During a [GroupCommit], it keeps clients from learning of writes that are not synced yet.
type Outbox struct {
	queue   *ipQueue[*jsPubMsg] // its lock guards the other fields
	holding bool
	held    []*jsPubMsg
}

// NewOutbox returns an Outbox that is not holding anything back yet. Call it at most once for each stream.
func (m Machine) NewOutbox() *Outbox {
	o := &Outbox{queue: *outItems.of(*streamOut.of(m.stream))}
	// The filter runs with the queue's lock held. Returning true keeps the message out of the queue.
	outQueue.addFilter(o.queue, func(msg *jsPubMsg) bool {
		if !o.holding || bypassesOutbox(*outSubject.of(msg)) {
			return false
		}
		o.held = append(o.held, msg)
		return true
	})
	return o
}

// bypassesOutbox reports whether a message is sent even while the Outbox is holding. Advisories are, because the last
// advisory of a deleted stream would be released too late. The exception is the advisory of a terminated delivery,
// which may be caused by an eviction that is not on disk yet.
func bypassesOutbox(subject string) bool {
	return strings.HasPrefix(subject, server.JSAdvisoryPrefix) &&
		!strings.HasPrefix(subject, server.JSAdvisoryConsumerMsgTerminatedPre)
}

// Hold holds back all further messages until Release.
func (o *Outbox) Hold() {
	outQueue.lock.of(o.queue).Lock()
	defer outQueue.lock.of(o.queue).Unlock()
	o.holding = true
}

// Release sends the held messages in their original order, and stops holding messages back.
func (o *Outbox) Release() {
	outQueue.lock.of(o.queue).Lock()
	defer outQueue.lock.of(o.queue).Unlock()
	outQueue.add(o.queue, o.held...) // bypasses the filter
	outQueue.signal(o.queue)
	o.holding, o.held = false, nil
}
