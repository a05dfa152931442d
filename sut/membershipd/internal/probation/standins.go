package probation

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file protects the messages of consumers that were created while the node was out of contact.
//
// A follower of an interest stream removes a message once all consumers that it knows have acknowledged it. If it
// receives those acks before it learns of a new consumer, it removes messages that the new consumer needs. A
// stand-in is a placeholder consumer that acknowledges nothing, so the follower removes only what its leader
// removes.
//
// The node is out of contact if it has not heard the meta leader for contactTimeout, or was frozen for that long
// (contact.go). A seam.Machine is this node's replica of a stream.

// standIns holds the node's stand-in consumers.
type standIns struct {
	byStream map[seam.Machine]seam.StandIn
	neededAt time.Time // when the node was last out of contact
}

// add gives a stream a stand-in if it is an interest stream's follower with replicated consumers. After a freeze a
// leader counts as a follower, because it is about to be deposed.
func (s *standIns) add(m seam.Machine, frozen bool) {
	s.neededAt = time.Now()
	if _, has := s.byStream[m]; has || m.Config().Retention != server.InterestPolicy {
		return
	}
	if isFollower := frozen || !isLeader(m); isFollower && len(m.Member().Consumers()) > 0 {
		s.byStream[m] = m.AddPassiveStandIn()
	}
}

// endStandIns deletes the stand-ins once the node has been in contact for contactTimeout and has caught up with the
// meta group. Catching up alone proves nothing, because a returning node first receives old heartbeats. A stream
// leader loses its stand-in at once, since it removes messages on behalf of all replicas.
func (mgr *Manager) endStandIns() {
	mgr.contact.mu.Lock()
	defer mgr.contact.mu.Unlock()
	s := &mgr.contact.standIns
	if len(s.byStream) == 0 {
		return
	}
	configCurrent := time.Since(s.neededAt) > contactTimeout && mgr.js.Meta().CaughtUp()
	for m, standIn := range s.byStream {
		if configCurrent || isLeader(m) {
			// Deleting scans the stream. If that delayed the next contact check, the delay would look like a freeze.
			go standIn.Delete() //nolint:errcheck // it has no store that could fail
			delete(s.byStream, m)
		}
	}
}
