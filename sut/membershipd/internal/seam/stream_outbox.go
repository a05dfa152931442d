package seam

import (
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// An Outbox can hold back what a stream sends: acks, deliveries, republished messages and answers to direct gets.
type Outbox struct {
	queue *ipQueue[*jsPubMsg] // its lock guards the other fields
	holds bool
	held  []*jsPubMsg
}

// NewOutbox may be called once for a stream.
func (m Machine) NewOutbox() *Outbox {
	o := &Outbox{queue: *outItems.of(*streamOut.of(m.stream))}
	outQueue.addSieve(o.queue, func(msg *jsPubMsg) bool {
		if !o.holds || passes(*outSubject.of(msg)) {
			return false
		}
		o.held = append(o.held, msg)
		return true
	})
	return o
}

// passes lets advisories out, because the last one would come too late for a stream that is deleted. That of a
// terminated delivery waits: its cause may be an eviction that is not on disk yet.
func passes(subject string) bool {
	return strings.HasPrefix(subject, server.JSAdvisoryPrefix) &&
		!strings.HasPrefix(subject, server.JSAdvisoryConsumerMsgTerminatedPre)
}

// Hold lets nothing new out until Release.
func (o *Outbox) Hold() {
	outQueue.lock.of(o.queue).Lock()
	defer outQueue.lock.of(o.queue).Unlock()
	o.holds = true
}

// Release sends all, in its order.
func (o *Outbox) Release() {
	outQueue.lock.of(o.queue).Lock()
	defer outQueue.lock.of(o.queue).Unlock()
	outQueue.add(o.queue, o.held...)
	outQueue.signal(o.queue)
	o.holds, o.held = false, nil
}
