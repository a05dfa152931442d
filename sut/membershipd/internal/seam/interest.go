package seam

import (
	"cmp"
	"errors"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
)

// EndInterestChecks keeps the server from looking for acknowledged messages in this stream. It
// returns false while the server is doing that. Call [Ledgers.CheckInterest] from then on.
func (m Machine) EndInterestChecks() bool {
	return streamChecking.of(m.stream).CompareAndSwap(false, true)
}

// ResumeInterestChecks takes back an EndInterestChecks that has returned true.
func (m Machine) ResumeInterestChecks() { streamChecking.of(m.stream).Store(false) }

// CheckInterest has each consumer remove the messages that it has acknowledged. It returns a sequence before
// which none of them will deliver anything; 0 if there is no consumer.
func (l Ledgers) CheckInterest(state *server.StreamState) (floor uint64, err error) {
	for i, c := range consumersOf(l.stream) {
		err = errors.Join(err, checkStateForInterest(c, state))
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
