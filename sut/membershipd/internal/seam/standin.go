package seam

import (
	"maps"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nuid"
)

// StandIn is a consumer of one replica alone, in memory. It delivers nothing, so an interest stream keeps what its
// filters match. Clients do not see it.
type StandIn struct{ consumer *consumer }

// AddStandIn begins at the stream's first message.
//
// The limits of the stream, the account and the server can refuse a new consumer, or let it expire. So the server
// does not create this one: it is only an entry in the stream's list, without a goroutine, timer or subscription.
func (m Machine) AddStandIn(filters []string) StandIn {
	c := newConsumer()
	*consumerName.of(c), *consumerStreamName.of(c) = nuid.Next(), m.Config().Name
	*consumerConfig.of(c) = server.ConsumerConfig{Direct: true, AckPolicy: server.AckNone, FilterSubjects: filters,
		DeliverSubject: "$JS.STANDIN"} // a pull consumer would need a queue of requests
	*consumerDirect.of(c), *consumerNextSeq.of(c), *consumerNextDelivery.of(c) = true, 1, 1
	consumerLeader.of(c).Store(true) // the server would look for a follower's ack floor in its store
	for _, subject := range filters {
		f := newFilter()
		*filterSubject.of(f), *filterTokens.of(f) = subject, strings.Split(subject, ".")
		*filterWildcard.of(f) = !server.IsValidLiteralSubject(subject)
		*consumerFilters.of(c) = append(*consumerFilters.of(c), f)
	}

	streamLock.of(m.stream).Lock()
	defer streamLock.of(m.stream).Unlock()
	*consumerStream.of(c), *consumerAccount.of(c) = m.stream, *streamAccount.of(m.stream)
	*consumerServer.of(c), *consumerJS.of(c) = *streamServer.of(m.stream), *streamJS.of(m.stream)
	if streamClosed.of(m.stream).Load() {
		*consumerClosed.of(c) = true // like the stream's other consumers
	} else {
		setConsumer(m.stream, c)
	}
	return StandIn{c}
}

// Release lets a stand-in give up the messages that its consumer has delivered, and removes those that are
// acknowledged by now.
func (s StandIn) Release(of Ledger, delivered uint64, state *server.StreamState) {
	consumerLock.of(s.consumer).Lock()
	before := *consumerFloor.of(s.consumer)
	*consumerFloor.of(s.consumer), *consumerChecked.of(s.consumer) = delivered, delivered+1
	consumerLock.of(s.consumer).Unlock()
	if before < delivered {
		of.Locked(func(l Ledger) { *consumerChecked.of(l.c) = min(*consumerChecked.of(l.c), before+1) })
		_ = checkStateForInterest(of.c, state) // the periodic check tries again
	}
}

// Delete also removes the messages that no other consumer here needs.
func (s StandIn) Delete() error { return deleteWithoutAdvisory(s.consumer) }

// Consumer returns false if the meta group has not assigned that consumer to any node.
func (j *JetStream) Consumer(account, stream, name string) (Asset, bool) {
	jsLock.of(j.js).RLock()
	defer jsLock.of(j.js).RUnlock()
	ca := appliedConsumer(j.js, account, stream, name)
	if ca == nil || *caConfig.of(ca) == nil {
		return Asset{}, false
	}
	return ca.asset(account, stream, name), true
}

// ConsumerNames lists the consumers of a stream on all nodes.
func (j *JetStream) ConsumerNames(account, stream string) (names []string) {
	jsLock.of(j.js).RLock()
	defer jsLock.of(j.js).RUnlock()
	if sa := appliedStream(j.js, account, stream); sa != nil {
		names = slices.Sorted(maps.Keys(*saConsumers.of(sa)))
	}
	return names
}
