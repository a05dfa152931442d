package seam

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nuid"
)

// EndInterestChecks keeps the server from looking for acknowledged messages in this stream. It
// returns false while the server is doing that. Call [Ledgers.CheckInterest] from then on.
func (m Machine) EndInterestChecks() bool {
	return streamChecking.of(m.stream).CompareAndSwap(false, true)
}

// ResumeInterestChecks takes back an EndInterestChecks that has returned true.
func (m Machine) ResumeInterestChecks() { streamChecking.of(m.stream).Store(false) }

// CheckInterest has each chosen consumer remove the messages that it has acknowledged. It returns a sequence before
// which no consumer will deliver anything; 0 if there is none.
func (l Ledgers) CheckInterest(state *server.StreamState, choose func(Ledger) bool) (floor uint64, err error) {
	for i, c := range consumersOf(l.stream) {
		var chosen bool
		Ledger{c}.Locked(func(l Ledger) { chosen = choose(l) })
		if chosen {
			err = errors.Join(err, checkStateForInterest(c, state))
		}
		consumerLock.of(c).RLock()
		if checked := *consumerChecked.of(c); i == 0 || checked < floor {
			floor = checked
		}
		consumerLock.of(c).RUnlock()
	}
	return floor, err
}

// CheckFloor is the sequence at which the next search for acknowledged messages begins.
func (l Ledger) CheckFloor() *uint64 { return consumerChecked.of(l.c) }

// SortByAckFloor sets the order in which the server assigns the consumers of a restored stream.
func (l Ledgers) SortByAckFloor() {
	floors := map[*consumer]uint64{}
	for _, c := range consumersOf(l.stream) {
		consumerLock.of(c).RLock()
		if store := *consumerStore.of(c); store != nil {
			if state, err := store.State(); err == nil {
				floors[c] = state.AckFloor.Stream
			}
		}
		consumerLock.of(c).RUnlock()
	}
	streamListLock.of(l.stream).Lock()
	defer streamListLock.of(l.stream).Unlock()
	slices.SortStableFunc(*streamList.of(l.stream), func(a, b *consumer) int {
		return cmp.Compare(floors[a], floors[b])
	})
}

// StandIn is a consumer of one replica alone, in memory. It delivers nothing, so an interest stream keeps what its
// filters match. Clients do not see it.
type StandIn struct{ consumer *consumer }

// standInSubject gets no messages.
const standInSubject = "$JS.STANDIN"

// AddStandIn begins at the stream's first message.
//
// The limits of the stream, the account and the server can refuse a new consumer, or let it expire. So the server
// does not create this one: it is only an entry in the stream's list, without a goroutine, timer or subscription.
func (m Machine) AddStandIn(filters []string) StandIn { return m.addStandIn(newConsumer(), filters) }

// AddPassiveStandIn keeps all that the replica stores, but does not make it store a message.
func (m Machine) AddPassiveStandIn() StandIn {
	c := newConsumer()
	*consumerSignals.of(c) = []string{standInSubject}
	return m.addStandIn(c, nil)
}

func (m Machine) addStandIn(c *consumer, filters []string) StandIn {
	*consumerName.of(c), *consumerStreamName.of(c) = nuid.Next(), m.Config().Name
	*consumerConfig.of(c) = server.ConsumerConfig{Direct: true, AckPolicy: server.AckNone, FilterSubjects: filters,
		DeliverSubject: standInSubject} // a pull consumer would need a queue of requests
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
