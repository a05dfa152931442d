package calls

import (
	"maps"
	"slices"
	"sync"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// standIns keep the messages of an interest stream for consumers whose interest the server overlooks.
//
// A replica keeps only what its own consumers need. But while a stream moves or scales, its consumers reach a new
// node after it, and leave an old node before it. And a paced consumer takes the message that it holds back for done.
// A consumer may also fail to start on one node.
type standIns struct {
	mu sync.Mutex
	of map[string]standIn // by consumer
}

type standIn struct {
	seam.StandIn

	filters []string
	away    bool // the consumer is assigned to other nodes only
}

// overlooked reports whether a consumer needs a stand-in on this node.
func (g *Guard) overlooked(a seam.Asset) bool {
	return !slices.Contains(a.Peers, g.srv.NodeName()) || paces(a.Consumer) || a.Err != nil
}

// standIn begins, renews or ends the stand-ins of some consumers of a stream. Without names it takes all that are
// overlooked.
func (g *Guard) standIn(name streamName, consumers ...string) {
	js := g.assignments()
	replica, here := seam.MachineOf(g.srv, name.Account, name.Stream)
	if !g.set.On(workaround.InterestMoved) || js == nil || !here || replica.Config().Retention != server.InterestPolicy {
		return
	}
	s := g.watch(name)
	if s == nil {
		return
	}
	if len(consumers) == 0 {
		consumers = slices.DeleteFunc(js.ConsumerNames(name.Account, name.Stream), func(consumer string) bool {
			a, assigned := js.Consumer(name.Account, name.Stream, consumer)
			return !assigned || !g.overlooked(a)
		})
	}
	for _, consumer := range consumers {
		g.followConsumer(js, name, s, consumer)
	}
}

// tendStandIns makes up for missed cues, and follows the deliveries of paced consumers.
func (g *Guard) tendStandIns(js *seam.Assigner, name streamName, s *stream) {
	s.standIns.mu.Lock()
	consumers := slices.Sorted(maps.Keys(s.standIns.of))
	s.standIns.mu.Unlock()
	for _, consumer := range consumers {
		g.followConsumer(js, name, s, consumer)
		s.releaseDelivered(consumer)
	}
}

func (s *stream) releaseDelivered(consumer string) {
	s.standIns.mu.Lock()
	keeper, has := s.standIns.of[consumer]
	s.standIns.mu.Unlock() // a removal waits for an edit, and that for its cues
	if !has || keeper.away || !s.opened.Load() {
		return
	}
	var ledger *seam.Ledger
	var delivered uint64
	s.ledgers.Named(consumer, func(c seam.Ledger) {
		c.LowerFloor() // from now on that must keep the pending messages
		if stored, err := c.Store().BorrowState(); err == nil && stored != nil {
			ledger, delivered = &c, stored.Delivered.Stream
		}
	})
	if ledger != nil {
		keeper.Release(*ledger, delivered, new(s.state()))
	}
}

func (g *Guard) followConsumer(js *seam.Assigner, name streamName, s *stream, consumer string) {
	s.standIns.mu.Lock()
	defer s.standIns.mu.Unlock()
	a, assigned := js.Consumer(name.Account, name.Stream, consumer)
	old, had := s.standIns.of[consumer]
	away := !slices.Contains(a.Peers, g.srv.NodeName())
	switch {
	case !assigned, s.replica.Config().Retention != server.InterestPolicy:
		delete(s.standIns.of, consumer)
	case !away && !paces(a.Consumer) && js.Replica(a).Exists:
		delete(s.standIns.of, consumer)
	case had && old.away == away && slices.Equal(old.filters, seam.FiltersOf(a.Consumer)):
		return
	default:
		added := s.replica.AddStandIn(seam.FiltersOf(a.Consumer))
		g.set.Count(workaround.InterestMoved)
		s.standIns.of[consumer] = standIn{added, seam.FiltersOf(a.Consumer), away}
	}
	if had {
		_ = old.Delete() // it has no store that could fail
	}
}
