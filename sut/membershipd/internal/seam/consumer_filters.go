package seam

import (
	"cmp"

	"github.com/nats-io/nats-server/v2/server"
)

// Signals returns the consumer's record of its signal subscriptions: the subjects for which the stream wakes the
// consumer when it stores a message.
func (l Ledger) Signals() []string { return *consumerSignals.of(l.c) }

// HearAll makes the stream signal the consumer for every message. It leaves [Ledger.Signals] empty, so that the
// consumer's next configuration update does not remove that subscription. The caller must not hold the consumer's lock.
func (l Ledger) HearAll() {
	l.Hear(nil)
	l.Locked(func(l Ledger) { *consumerSignals.of(l.c) = nil })
}

// Hear makes the stream signal the consumer for the messages that match filters, or for all messages if filters is nil.
// The caller must not hold the consumer's lock.
func (l Ledger) Hear(filters []string) {
	var stream *stream
	l.Locked(func(l Ledger) {
		stream = *consumerStream.of(l.c)
		if len(l.Signals()) == 0 {
			*consumerSignals.of(l.c) = []string{">"} // so that the swap removes a subscription left by HearAll
		}
	})
	if stream != nil {
		swapSigSubs(stream, l.c, filters)
	}
}

// SelectStart selects the starting sequence of a new consumer in the two cases that the server gets wrong, and reports
// whether this was such a case:
//   - With a start time and several filters, the server skips ahead to the first match of a filter that has no match
//     before that time. So we select the start without the filters.
//   - With last_per_subject, the server records the end of the stream as delivered before it sends the last message of
//     the skip list. The consumer store then does not wait for that message's ack, and the next leader never redelivers
//     it. So we make the consumer resume from that message instead.
func (m Machine) SelectStart(consumer string) (selected bool) {
	c := lookupConsumer(m.stream, consumer)
	if c == nil {
		return false
	}
	consumerLock.of(c).Lock()
	defer consumerLock.of(c).Unlock()
	filters, store, config := *consumerFilters.of(c), *consumerStore.of(c), consumerConfig.of(c)
	byTime := len(filters) > 1 && config.OptStartTime != nil
	if !byTime && config.DeliverPolicy != server.DeliverLastPerSubject {
		return false
	}
	if isNew := *consumerNextDelivery.of(c) == 0 && store != nil && !store.HasState(); !isNew {
		return false
	}
	if byTime {
		*consumerFilters.of(c) = nil
	}
	if selectStartingSeqNo(c) != nil {
		*consumerNextDelivery.of(c) = 0 // the server retries, and reports the error
	}
	*consumerFilters.of(c) = filters
	if listed := *(Ledger{c}).skipList(); len(listed) > 0 {
		*skipListResume.of(*consumerSkipList.of(c)) = listed[len(listed)-1] // no later message matches the filters
	}
	return true
}

// FiltersOf returns a consumer's filter subjects, or ">" if it has no filter.
func FiltersOf(c *server.ConsumerConfig) []string {
	if len(c.FilterSubjects) > 0 {
		return c.FilterSubjects
	}
	return []string{cmp.Or(c.FilterSubject, ">")}
}
