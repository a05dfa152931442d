package seam

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nuid"
)

// This file controls when a stream with interest or work queue retention removes acked messages. Besides removing a
// message on its ack, the server runs interest checks: each consumer scans the stream for messages that it has acked,
// starting at its check floor. The server only ever raises that floor.
//
// The server starts these checks in stream.checkInterestState, and consumer.checkStateForInterestStream (linked here as
// checkStateForInterest) runs the check for one consumer. The daemon can take the checks over, or add placeholder
// consumers, to keep a replica from removing messages that are still needed.
//
// X.of(v) returns a pointer to the private field X of the server's object v (layout.go).

// EndInterestChecks disables the server's interest checks for the stream replica m, by setting stream.cisrun. That flag
// says that a check is running, and the server starts no check while it is set. EndInterestChecks returns false if the
// flag was already set. After it returns true, the caller must run the checks with [ConsumerSet.CheckInterest].
func (m Machine) EndInterestChecks() bool {
	return streamInterestCheck.of(m.stream).CompareAndSwap(false, true)
}

// ResumeInterestChecks undoes a call of EndInterestChecks that returned true.
func (m Machine) ResumeInterestChecks() { streamInterestCheck.of(m.stream).Store(false) }

// CheckInterest makes each of the stream's local consumers (a Ledger) for which choose returns true remove the messages
// that it has acked. It returns the lowest check floor of all consumers, below which none of them will deliver
// anything, or 0 if there is no such sequence.
func (l ConsumerSet) CheckInterest(state *server.StreamState, choose func(Ledger) bool) (floor uint64, err error) {
	for i, c := range consumersOf(l.stream) {
		var chosen bool
		Ledger{c}.WithLock(func(l Ledger) { chosen = choose(l) })
		if chosen {
			err = errors.Join(err, checkStateForInterest(c, state))
		}
		consumerLock.of(c).RLock()
		if checkFloor := *consumerCheckFloor.of(c); i == 0 || checkFloor < floor {
			floor = checkFloor
		}
		consumerLock.of(c).RUnlock()
	}
	return floor, err
}

// InterestFloor returns a pointer to the stream sequence at which the consumer's next interest check begins.
func (l Ledger) InterestFloor() *uint64 { return consumerCheckFloor.of(l.c) }

// SortByAckFloor sorts the stream's list of consumers by ascending ack floor. The server assigns the consumers of a
// restored stream in the order of that list. Followers create them one by one, and an interest stream keeps only what
// its consumers so far need, so the consumer that needs the oldest messages must come first.
func (l ConsumerSet) SortByAckFloor() {
	floors := map[*consumer]uint64{}
	for _, c := range consumersOf(l.stream) {
		consumerLock.of(c).RLock()
		if store := (Ledger{c}).Store(); store != nil {
			if state, err := store.State(); err == nil {
				floors[c] = state.AckFloor.Stream
			}
		}
		consumerLock.of(c).RUnlock()
	}
	streamConsumersLock.of(l.stream).Lock()
	defer streamConsumersLock.of(l.stream).Unlock()
	slices.SortStableFunc(*streamConsumers.of(l.stream), func(a, b *consumer) int {
		return cmp.Compare(floors[a], floors[b])
	})
}

// A StandIn is a placeholder consumer that makes an interest stream keep the messages that match its filters. It exists
// only in the memory of one replica, delivers nothing, and is invisible to clients.
type StandIn struct{ consumer *consumer }

// standInSubject is a subject to which nothing is published.
const standInSubject = "$JS.STANDIN"

// AddStandIn adds a stand-in with the given filters, starting at the stream's first message.
//
// A regular consumer would not do, because the limits of the stream, the account or the server can reject it or make it
// expire. So we bypass the server's creation code: a stand-in is only an entry in the stream's consumer list, with no
// goroutine, timer or subscription.
func (m Machine) AddStandIn(filters []string) StandIn { return m.addStandIn(newConsumer(), filters) }

// AddPassiveStandIn adds a stand-in that keeps every message that the replica stores, but does not count as interest
// when the replica decides whether to store a new message.
func (m Machine) AddPassiveStandIn() StandIn {
	c := newConsumer()
	// The server matches new messages against these subjects (consumer.sigSubs), so no new message matches.
	*consumerSignals.of(c) = []string{standInSubject}
	return m.addStandIn(c, nil)
}

// addStandIn fills in the blank consumer c, and adds it to the stream.
func (m Machine) addStandIn(c *consumer, filters []string) StandIn {
	*consumerName.of(c) = nuid.Next()
	*consumerStreamName.of(c) = m.Config().Name
	*consumerConfig.of(c) = server.ConsumerConfig{Direct: true, AckPolicy: server.AckNone, FilterSubjects: filters,
		DeliverSubject: standInSubject} // a pull consumer would need a request queue
	*consumerDirect.of(c) = true
	*consumerNextSeq.of(c), *consumerNextDelivery.of(c) = 1, 1 // nothing is delivered yet
	// Claim to be the leader. For a follower, the server would read the ack floor from a store, and a stand-in has
	// none.
	consumerLeader.of(c).Store(true)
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
		setConsumer(m.stream, c) // the server's function that adds c to the stream's consumer list
	}
	return StandIn{c}
}

// Release hands the messages up to the sequence delivered over to the real consumer that the stand-in covers for, and
// removes those that have been acked in the meantime. The caller must not hold that consumer's lock.
func (s StandIn) Release(owner Ledger, delivered uint64, state *server.StreamState) {
	consumerLock.of(s.consumer).Lock()
	oldAckFloor := *consumerAckFloor.of(s.consumer)
	*consumerAckFloor.of(s.consumer), *consumerCheckFloor.of(s.consumer) = delivered, delivered+1
	consumerLock.of(s.consumer).Unlock()
	if oldAckFloor < delivered {
		// The owner's earlier checks may have passed messages that only the stand-in kept, so check them again.
		owner.WithLock(func(l Ledger) { *consumerCheckFloor.of(l.c) = min(*consumerCheckFloor.of(l.c), oldAckFloor+1) })
		_ = checkStateForInterest(owner.c, state) // the periodic check retries
	}
}

// Delete removes the stand-in, and the messages that no other consumer on this replica needs.
func (s StandIn) Delete() error { return deleteWithoutAdvisory(s.consumer) }
