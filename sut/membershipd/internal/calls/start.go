package calls

import (
	"encoding/json"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// skipsFirst reports a consumer that the server would begin at the first match of a filter that has none before the
// start time.
func skipsFirst(c server.ConsumerConfig) bool {
	return c.DeliverPolicy == server.DeliverByStartTime && c.OptStartTime != nil && len(c.FilterSubjects) > 1
}

// selectStart takes the election of a consumer.
func (g *Guard) selectStart(e seam.Event) {
	if s := g.watch(nameOf(e)); s != nil && s.opened.Load() {
		g.set.CountIf(s.replica.SelectStart(e.Consumer), workaround.ConsumerStart)
	}
}

// chooseStart serves the ephemeral consumers with one replica. The server logs no election for them, so they miss
// [seam.Machine.SelectStart].
func (s *stream) chooseStart(c seam.NewConsumer, begin func(first uint64)) {
	var exists bool
	s.ledgers.Named(c.Name, func(seam.Ledger) { exists = true })
	if first := s.firstAt(*c.Config.OptStartTime); first > 0 && !exists {
		s.set.Count(workaround.ConsumerStart)
		begin(first)
	}
}

// prepareStart gets the request for a consumer. That of a mirror or source has no assignment, and no client reads its
// settings. So it gets a start sequence in place of a time that would make it skip messages.
func (s *stream) prepareStart(c *seam.Call) {
	var request server.CreateConsumerRequest
	if json.Unmarshal(c.Body, &request) != nil || request.Config.OptStartTime == nil {
		return
	}
	s.orderTimes()
	config := &request.Config
	if !config.Direct || !config.Sourcing || !skipsFirst(*config) || !s.opened.Load() ||
		s.replica.Config().Retention != server.LimitsPolicy { // other streams make it durable
		return
	}
	if first := s.firstAt(*config.OptStartTime); first > 0 && s.set.On(workaround.ConsumerStart) {
		s.set.Count(workaround.ConsumerStart)
		config.DeliverPolicy, config.OptStartSeq, config.OptStartTime = server.DeliverByStartSequence, first, nil
		c.Body = encode(request)
	}
}

// firstAt returns the sequence at which a consumer without filters begins; 0 if the store is closed.
func (s *stream) firstAt(start time.Time) uint64 {
	s.orderTimes()
	last := s.state().LastSeq
	return min(s.store.GetSeqFromTime(start), last+1)
}
