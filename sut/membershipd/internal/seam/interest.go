package seam

import (
	"cmp"
	"errors"
	"slices"
	"sync/atomic"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// EndInterestChecks keeps the server from looking for acknowledged messages in this stream. It
// returns false while the server is doing that. Call [Ledgers.CheckInterest] from then on.
func (m Machine) EndInterestChecks() (bool, error) {
	running, err := Field[atomic.Bool](m.fields(), "cisrun")
	return err == nil && running.CompareAndSwap(false, true), err
}

// ResumeInterestChecks takes back an EndInterestChecks that has returned true.
func (m Machine) ResumeInterestChecks() {
	if running, err := Field[atomic.Bool](m.fields(), "cisrun"); err == nil {
		running.Store(false)
	}
}

// CheckInterest has each consumer remove the messages that it has acknowledged. It returns a sequence before
// which none of them will deliver anything; 0 if there is no consumer.
func (l Ledgers) CheckInterest(state *server.StreamState) (floor uint64, err error) {
	for i, c := range consumersOf(l.stream) {
		err = errors.Join(err, checkStateForInterest(c, state))
		l.at.lock.of(c).RLock()
		if checked := *l.at.checked.of(c); i == 0 || checked < floor {
			floor = checked
		}
		l.at.lock.of(c).RUnlock()
	}
	return floor, err
}

// CheckFloor is the sequence at which the next search for acknowledged messages begins.
func (l Ledger) CheckFloor() *uint64 { return l.at.checked.of(l.c) }

// SortByAckFloor sets the order in which the server assigns the consumers of a restored stream.
func (l Ledgers) SortByAckFloor() {
	floors := map[unsafe.Pointer]uint64{}
	for _, c := range consumersOf(l.stream) {
		l.at.lock.of(c).RLock()
		if store := *l.at.store.of(c); store != nil {
			if state, err := store.State(); err == nil {
				floors[c] = state.AckFloor.Stream
			}
		}
		l.at.lock.of(c).RUnlock()
	}
	l.at.listLock.of(l.stream).Lock()
	defer l.at.listLock.of(l.stream).Unlock()
	slices.SortStableFunc(*l.at.list.of(l.stream), func(a, b unsafe.Pointer) int {
		return cmp.Compare(floors[a], floors[b])
	})
}

//go:linkname checkStateForInterest github.com/nats-io/nats-server/v2/server.(*consumer).checkStateForInterestStream
func checkStateForInterest(consumer unsafe.Pointer, state *server.StreamState) error
