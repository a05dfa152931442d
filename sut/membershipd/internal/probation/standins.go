package probation

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// standIns take the place of the consumers that were created while a node did not hear the meta leader.
//
// A follower of an interest stream removes what the consumers that it knows have acknowledged. If it gets their acks
// before the news of another consumer, it would lack that consumer's messages. With a stand-in it removes only what
// its leader does.
type standIns struct {
	of     map[seam.Machine]seam.StandIn
	needed time.Time // when the node last lacked the meta leader
}

// add takes any replica of a node that is out of touch. After a freeze, a leader is about to be deposed.
func (s *standIns) add(m seam.Machine, frozen bool) {
	s.needed = time.Now()
	if _, has := s.of[m]; has || m.Config().Retention != server.InterestPolicy {
		return
	}
	if follows := frozen || !leads(m); follows && len(m.Member().Consumers()) > 0 {
		s.of[m] = m.AddPassiveStandIn()
	}
}

// endStandIns waits beyond the old heartbeats that a node hears first. A leader does not wait: it removes for all.
func (w *Watch) endStandIns() {
	w.contact.mu.Lock()
	defer w.contact.mu.Unlock()
	s := &w.contact.standIns
	if len(s.of) == 0 {
		return
	}
	informed := time.Since(s.needed) > silence && w.js.Meta().CaughtUp()
	for m, standIn := range s.of {
		if informed || leads(m) {
			// It searches the stream, and a late look at the contact would pass for a freeze.
			go standIn.Delete() //nolint:errcheck // it has no store that could fail
			delete(s.of, m)
		}
	}
}
