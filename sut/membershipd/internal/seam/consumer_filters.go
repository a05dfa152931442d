package seam

import (
	"cmp"

	"github.com/nats-io/nats-server/v2/server"
)

// Signals returns the subjects for which, as far as the consumer knows, its stream tells it of new messages.
func (l Ledger) Signals() []string { return *consumerSignals.of(l.c) }

// HearAll has the stream tell a consumer of all messages, and leaves its [Ledger.Signals] empty: its next edit
// then takes nothing back. The caller must not hold the consumer's lock.
func (l Ledger) HearAll() {
	l.Hear(nil)
	l.Locked(func(l Ledger) { *consumerSignals.of(l.c) = nil })
}

// Hear has the stream tell a consumer of the messages with some subjects. The caller must not hold its lock.
func (l Ledger) Hear(filters []string) {
	var stream *stream
	l.Locked(func(l Ledger) {
		stream = *consumerStream.of(l.c)
		if len(l.Signals()) == 0 {
			*consumerSignals.of(l.c) = []string{">"} // of HearAll, if there was one
		}
	})
	if stream != nil {
		swapSignals(stream, l.c, filters)
	}
}

// SelectStart chooses the first message of a new consumer, where the server would do that badly:
//   - With a start time and several filters, it skips to the first match of a filter that has none before that time.
//   - With last_per_subject, it notes the stream's end as delivered before it sends the last listed message. Its
//     store then does not await that message's ack, and the next leader never sends it again.
func (m Machine) SelectStart(consumer string) (selected bool) {
	c := lookupConsumer(m.stream, consumer)
	if c == nil {
		return false
	}
	consumerLock.of(c).Lock()
	defer consumerLock.of(c).Unlock()
	own, store, config := *consumerFilters.of(c), *consumerStore.of(c), consumerConfig.of(c)
	byTime := len(own) > 1 && config.OptStartTime != nil
	if !byTime && config.DeliverPolicy != server.DeliverLastPerSubject {
		return false
	}
	if isNew := *consumerNextDelivery.of(c) == 0 && store != nil && !store.HasState(); !isNew {
		return false
	}
	if byTime {
		*consumerFilters.of(c) = nil
	}
	if selectStart(c) != nil {
		*consumerNextDelivery.of(c) = 0 // the server tries again, and reports it
	}
	*consumerFilters.of(c) = own
	if listed := *(Ledger{c}).skipList(); len(listed) > 0 {
		*skipListResume.of(*consumerSkipList.of(c)) = listed[len(listed)-1] // the filters match nothing after it
	}
	return true
}

// FiltersOf returns the subjects that a consumer selects. Without a filter that is ">".
func FiltersOf(c *server.ConsumerConfig) []string {
	if len(c.FilterSubjects) > 0 {
		return c.FilterSubjects
	}
	return []string{cmp.Or(c.FilterSubject, ">")}
}
