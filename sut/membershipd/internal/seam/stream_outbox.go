package seam

import (
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// An Outbox can hold back what a stream sends: acks, deliveries, republished messages and answers to direct gets.
// Advisories pass, because the last one would come too late for a stream that is deleted.
type Outbox struct {
	queue *ipQueue[*jsPubMsg] // its lock guards the other fields
	holds bool
	held  []*jsPubMsg
}

// NewOutbox may be called once for a stream.
func (m Machine) NewOutbox() *Outbox {
	o := &Outbox{queue: *outItems.of(*streamOut.of(m.stream))}
	outQueue.addSieve(o.queue, func(msg *jsPubMsg) bool {
		if !o.holds || strings.HasPrefix(*outSubject.of(msg), server.JSAdvisoryPrefix) {
			return false
		}
		o.held = append(o.held, msg)
		return true
	})
	return o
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
