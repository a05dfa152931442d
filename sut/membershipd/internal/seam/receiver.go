package seam

import (
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
)

// Restores reports whether this server has yet to finish the restore of the stream, or to leave it to another.
func (a Assignment) Restores() bool { return *saRestore.of(a.sa) != nil }

// StopAsFollower stops a member of a group before it applies an entry as a follower, as long as armed is true. Its
// log stays.
func StopAsFollower(node server.RaftNode, armed *atomic.Bool) {
	var stopped bool
	applyQueue.sieve(*raftApplyQueue.of(raftOf(node)), func(committed *server.CommittedEntry) bool {
		if !stopped && committed != nil && armed.Load() && node.State() != server.Leader {
			stopped = true
			go node.Stop()
		}
		return stopped
	})
}
