package calls

import (
	"maps"
	"slices"
	"sync"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file keeps an interest stream from dropping messages that a consumer still needs (workaround
// InterestMoved).
//
// A replica of an interest stream keeps only the messages that the consumers on its own node need.
// That loses messages in three cases:
//   - While a stream moves or scales, its consumers reach a new node later than the stream does,
//     and leave an old node earlier.
//   - A consumer fails to start on one node.
//   - A paced consumer (one with a rate limit or the replay policy original; see paced.go) treats the
//     message that it is delaying as done.
//
// In these cases the replica gets a stand-in: a hidden local consumer with the same filters. It
// delivers nothing, so the replica keeps every matching message above the stand-in's ack floor.
//
// The invariant is that each message that the real consumer still needs is above the ack floor of either the stand-in
// or the consumer's local replica. The stand-in's floor starts at 0. For a local paced consumer, releaseDelivered
// raises it, so that acked messages can be removed. For example, if 1 to 7 are delivered, 5 is pending and 8 is being
// delayed, the stand-in's floor is 7 and keeps 8, and the consumer's floor is 4 and keeps 5.
//
// Package seam exposes nats-server's private state: the meta group's assignments (Assigner, Asset), the delivery state
// of a local consumer replica (Ledger), and the stand-in itself, which clients and the meta group never see.

// standIns holds the stand-ins of one stream replica.
type standIns struct {
	mu         sync.Mutex
	byConsumer map[string]standIn // keyed by the real consumer's name
}

type standIn struct {
	seam.StandIn

	filters []string
	remote  bool // the real consumer is assigned only to other nodes
}

// needsStandIn reports whether a consumer's assignment alone shows that it needs a stand-in on this node: it is
// assigned only to other nodes, is paced, or has failed to start here. Scans over all consumers use it to choose the
// consumers for syncStandIn, which makes the decision.
//
// needsStandIn and syncStandIn differ for a consumer that is assigned here, but is still starting. It has no error, so
// a scan adds no stand-in for it. But if the consumer has moved here, it already has a stand-in, and syncStandIn keeps
// a stand-in for it until its local replica exists.
func (g *Guard) needsStandIn(assignment seam.Asset) bool {
	remote := !slices.Contains(assignment.Peers, g.srv.NodeName())
	failedToStart := assignment.Err != nil
	return remote || isPaced(assignment.Consumer) || failedToStart
}

// syncStandIns calls syncStandIn for the named consumers of an interest stream. Without names, it does
// so for all consumers that need a stand-in.
func (g *Guard) syncStandIns(name streamName, consumers ...string) {
	js := g.assignments()
	replica, exists := seam.FindStream(g.srv, name.Account, name.Stream)
	if !g.workarounds.On(workaround.InterestMoved) || js == nil || !exists ||
		replica.Config().Retention != server.InterestPolicy {
		return
	}
	s := g.streamFor(name) // the Guard's state for the replica
	if s == nil {
		return
	}
	if len(consumers) == 0 {
		consumers = slices.DeleteFunc(js.ConsumerNames(name.Account, name.Stream), func(consumer string) bool {
			a, assigned := js.Consumer(name.Account, name.Stream, consumer)
			return !assigned || !g.needsStandIn(a)
		})
	}
	for _, consumer := range consumers {
		g.syncStandIn(js, name, s, consumer)
	}
}

// tickStandIns rechecks a stream's stand-ins, in case a callback for an assignment was missed, and
// advances the stand-ins of paced consumers.
func (g *Guard) tickStandIns(js *seam.Assigner, name streamName, s *stream) {
	s.standIns.mu.Lock()
	consumers := slices.Sorted(maps.Keys(s.standIns.byConsumer))
	s.standIns.mu.Unlock()
	for _, consumer := range consumers {
		g.syncStandIn(js, name, s, consumer)
		s.releaseDelivered(consumer)
	}
}

// releaseDelivered raises the ack floor of a local consumer's stand-in to the last sequence that the consumer has
// delivered. The delivered messages then stay only for as long as the consumer itself needs them.
func (s *stream) releaseDelivered(consumer string) {
	s.standIns.mu.Lock()
	current, has := s.standIns.byConsumer[consumer]
	// Unlock before removing messages, to avoid a deadlock: a removal waits for a configuration update
	// in progress, and the update waits for its callbacks, which take this lock.
	s.standIns.mu.Unlock()
	if !has || current.remote || !s.opened.Load() { // until the stream is opened, s has no store
		return
	}
	var ledger *seam.Ledger // the real consumer's local replica
	var delivered uint64
	s.ledgers.WithConsumer(consumer, func(c seam.Ledger) {
		// The server keeps a pending message only if it is above the consumer's ack floor, and pacing can have moved
		// that floor too far. Move it back below the first pending message before the stand-in stops keeping them.
		c.LowerAckFloor()
		if stored, err := c.Store().BorrowState(); err == nil && stored != nil {
			ledger, delivered = &c, stored.Delivered.Stream
		}
	})
	// Release locks the consumer, so it cannot be called inside WithConsumer, which holds that lock.
	if ledger != nil {
		current.Release(*ledger, delivered, new(s.state()))
	}
}

// syncStandIn creates, replaces or deletes the stand-in for one consumer, to match the consumer's assignment.
func (g *Guard) syncStandIn(js *seam.Assigner, name streamName, s *stream, consumer string) {
	s.standIns.mu.Lock()
	defer s.standIns.mu.Unlock()
	a, assigned := js.Consumer(name.Account, name.Stream, consumer) // the meta group's assignment
	config := a.Consumer
	old, had := s.standIns.byConsumer[consumer]
	remote := !slices.Contains(a.Peers, g.srv.NodeName())
	switch {
	// The consumer was deleted, or the stream keeps messages regardless of interest.
	case !assigned, s.replica.Config().Retention != server.InterestPolicy:
		delete(s.standIns.byConsumer, consumer)
	// The real consumer protects its own messages. Being assigned here is not enough: the local replica must exist.
	case !remote && !isPaced(config) && js.Replica(a).Exists:
		delete(s.standIns.byConsumer, consumer)
	// The existing stand-in is still right.
	case had && old.remote == remote && slices.Equal(old.filters, seam.FiltersOf(config)):
		return
	default:
		added := s.replica.AddStandIn(seam.FiltersOf(config))
		g.workarounds.Count(workaround.InterestMoved)
		s.standIns.byConsumer[consumer] = standIn{StandIn: added, filters: seam.FiltersOf(config), remote: remote}
	}
	// Delete the old stand-in only after its replacement exists, because deleting it removes the messages that no
	// other local consumer needs.
	if had {
		_ = old.Delete() // a stand-in has no store that could fail
	}
}
