package seam

import (
	"github.com/nats-io/nats-server/v2/server"
)

// This file keeps a message that a consumer is delaying from being recorded as delivered.
//
// A consumer with a rate limit or the replay policy "original" takes its next message, advances past it, and then waits
// without its lock. If a purge or an expiry makes the leader copy its memory to its store during that wait
// (consumer.writeStoreStateUnlocked), the store says that the message was delivered and needs no ack. A restart then
// skips the message. The server calls the store through an interface, so a wrapper can correct each such update before
// it reaches the disk.

// ProtectDelayed makes the consumer's store record no delivery that has not happened. The store calls isDelayed, with
// the consumer's lock held, for a message that the leader has passed although no delivery is on record. isDelayed must
// return true unless the consumer will never deliver that message. Repeated calls have no effect.
func (l Ledger) ProtectDelayed(isDelayed func(seq uint64) bool) {
	if s := l.hookStore(); s.isDelayed == nil {
		s.isDelayed = isDelayed
	}
}

// updateWithoutDelayed stores state without the delayed message. Only the last message that the leader has taken can
// be delayed.
func (s *hookedStore) updateWithoutDelayed(state *server.ConsumerState) error {
	if s.isDelayed == nil {
		return s.ConsumerStore.Update(state)
	}
	stored, err := s.BorrowState()
	if err != nil {
		return err
	}
	last := state.Delivered.Stream
	deliveryOnRecord := stored != nil && last <= stored.Delivered.Stream || state.Pending[last] != nil
	if last == 0 || deliveryOnRecord || !s.isLeaderPosition(state.Delivered) || !s.isDelayed(last) {
		return s.ConsumerStore.Update(state)
	}
	// Deliveries are still being replicated, and may include the last message. The Raft log brings this store up to
	// date, as it does the followers' stores, which never get this update.
	if stored != nil && state.Delivered.Consumer > stored.Delivered.Consumer {
		return nil
	}
	corrected := *state
	corrected.Delivered.Stream = last - 1
	corrected.AckFloor.Stream = min(state.AckFloor.Stream, last-1)
	return s.ConsumerStore.Update(&corrected)
}
