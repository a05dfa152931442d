package tap

import (
	"slices"
	"time"

	"github.com/unibus/unibus/reports/history"
)

// This file follows the application's handling of consumed messages, so that faults can keep to its pace.
//
// A message is unsettled from its delivery until its ack or term. The server redelivers it after the ack wait or a
// nak's delay, which may be far longer than a test, so the harness needs a way to nak it.
//
// An instance's handling time is the longest time for which it has held messages of a consumer without answering any.
// That is milliseconds for most handlers, but 10 s for a worker that writes a batch every 10 s. A fault that is shorter
// may miss such a worker, and a timeout that is shorter would take it for stuck.

// MaxHandlingTime limits the waits that depend on the handling time.
const MaxHandlingTime = 35 * time.Second

// A consumedMessage identifies a message across its deliveries by one consumer.
type consumedMessage struct {
	consumer streamOrConsumer
	seq      uint64
}

func consumedMessageOf(x *history.Traffic) consumedMessage {
	return consumedMessage{consumer: streamOrConsumer{stream: x.Stream, consumer: x.Consumer}, seq: x.Seq}
}

// A lastDelivery is the latest delivery of an unsettled message.
type lastDelivery struct {
	ackSubject string
	at         int64
	nextIsLast bool // the consumer's max_deliver allows only one more delivery
}

// beginHandling notes the delivery x of a consumer that takes acks.
func (c *conn) beginHandling(x *history.Traffic, ackSubject string) {
	message := consumedMessageOf(x)
	maxDeliver := c.tap.lastObserved[message.consumer].maxDeliver
	c.tap.unsettled[message] = lastDelivery{ackSubject: ackSubject, at: x.At,
		nextIsLast: maxDeliver > 0 && x.Count+1 >= uint64(maxDeliver)}
	if consumer := c.tap.consumerTarget(x); c.handlingSince[consumer] == 0 {
		c.handlingSince[consumer] = x.At
	}
}

// endHandling notes the application's ack, nak or term x.
func (c *conn) endHandling(x *history.Traffic) {
	if x.Fault == "" && (x.Text == history.SaidAck || x.Text == history.SaidTerm) {
		delete(c.tap.unsettled, consumedMessageOf(x))
	}
	consumer := c.tap.consumerTarget(x)
	if since := c.handlingSince[consumer]; since > 0 {
		c.handlingTime = max(c.handlingTime, min(time.Duration(x.At-since), MaxHandlingTime))
		delete(c.handlingSince, consumer)
	}
}

// Unsettled returns the ack subjects of the unsettled messages whose last delivery came before the given time.
func (t *Tap) Unsettled(before int64) []string {
	return t.unsettledWhere(func(d lastDelivery) bool { return d.at < before })
}

// SafeToRedeliver is like [Tap.Unsettled], but leaves out the messages that have only one delivery left. The
// application may count on the delay before that delivery, for example until a circuit breaker closes.
func (t *Tap) SafeToRedeliver(before int64) []string {
	return t.unsettledWhere(func(d lastDelivery) bool { return d.at < before && !d.nextIsLast })
}

func (t *Tap) unsettledWhere(keep func(lastDelivery) bool) (ackSubjects []string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, d := range t.unsettled {
		if keep(d) {
			ackSubjects = append(ackSubjects, d.ackSubject)
		}
	}
	slices.Sort(ackSubjects)
	return ackSubjects
}

// HandlingTime returns the longest handling time of all instances so far.
func (t *Tap) HandlingTime() (longest time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, in := range t.instances {
		longest = max(longest, in.handlingTime)
	}
	return longest
}

// BeforeFirstAck reports whether the instance may still be working on the first messages of a consumer. Its handling
// time, and the crash points of that consumer, are unknown until then.
func (in *Instance) BeforeFirstAck() bool {
	in.tap.mu.Lock()
	defer in.tap.mu.Unlock()
	for _, c := range in.conns {
		for consumer, since := range c.handlingSince {
			if _, acked := in.lastUsed[consumer]; !acked && in.tap.opts.Recorder.Now()-since < int64(MaxHandlingTime) {
				return true
			}
		}
	}
	return false
}
