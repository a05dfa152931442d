package seam

import (
	"cmp"

	"github.com/nats-io/nats-server/v2/server"
)

// This file corrects two things that the server derives from a consumer's filters: the subjects for which the stream
// wakes (signals) the consumer, and the consumer's first message.
//
// Package seam reaches into nats-server: *consumerFilters.of(c) is a private field of the server's consumer c
// (layout.go), and swapSigSubs and selectStartingSeqNo are the server's own methods (links.go). A Ledger wraps such a
// consumer, and a Machine a stream.

// SignalFilters returns the consumer's record of its signal subscriptions: the subjects for which the stream wakes the
// consumer when it stores a message.
func (l Ledger) SignalFilters() []string { return *consumerSignals.of(l.c) }

// SignalForAll makes the stream signal the consumer for every message. The server's swapSigSubs removes only the
// subscriptions that the consumer has on record, so SignalForAll leaves that record empty, and the subscription
// survives the consumer's next configuration update. The caller must not hold the consumer's lock.
func (l Ledger) SignalForAll() {
	l.SignalFor(nil)
	l.WithLock(func(l Ledger) { *consumerSignals.of(l.c) = nil })
}

// SignalFor makes the stream signal the consumer for the messages that match filters, or for all messages if filters is
// nil. The caller must not hold the consumer's lock.
func (l Ledger) SignalFor(filters []string) {
	var stream *stream
	l.WithLock(func(l Ledger) {
		stream = *consumerStream.of(l.c)
		if len(l.SignalFilters()) == 0 {
			*consumerSignals.of(l.c) = []string{">"} // so that the swap removes a subscription left by SignalForAll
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
	// The next consumer sequence is 0 until the server has selected a start.
	if isNew := *consumerNextDelivery.of(c) == 0 && store != nil && !store.HasState(); !isNew {
		return false
	}
	if byTime {
		*consumerFilters.of(c) = nil // restored below
	}
	if selectStartingSeqNo(c) != nil {
		*consumerNextDelivery.of(c) = 0 // the server retries, and reports the error
	}
	*consumerFilters.of(c) = filters
	// The skip list of a last_per_subject consumer has the last sequence of each subject, as of the consumer's start.
	// After the list, the consumer continues from its resume sequence.
	if seqs := *(Ledger{c}).skipList(); len(seqs) > 0 {
		*skipListResume.of(*consumerSkipList.of(c)) = seqs[len(seqs)-1] // no later message matches the filters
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
