package calls

import (
	"strings"
	"time"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
)

// This file tells the audit trail which durable consumers the clients have deleted. nats-server's advisory for a
// deletion does not say whether the consumer was durable, but the meta group's log entry does.

// maxDeletions is how many deletions may wait for the audit trail, whose own limit on a burst is the same.
const maxDeletions = 1000

// Deletions returns the deletions that commit while this node is the meta leader. Around an election, two nodes may
// both return one.
func (g *Guard) Deletions() <-chan streams.ConsumerDeletion { return g.deletions }

// noteRemoval runs on the meta leader, under the lock of its Raft node, so it must not wait for the audit trail.
func (g *Guard) noteRemoval(stream streamName, c seam.ConsumerEntry) {
	if c.Config().Durable == "" {
		return
	}
	origin := c.Origin()
	if !strings.HasPrefix(origin.Subject, "$JS.API.CONSUMER.DELETE.") { // it has reached its inactive_threshold
		return
	}
	select {
	case g.deletions <- streams.ConsumerDeletion{Account: stream.Account, Stream: stream.Stream, Consumer: c.Name,
		Created: origin.Created, User: origin.Client.User, At: time.Now()}:
	default:
		g.log.Warn("the audit trail lacks a consumer's deletion, because too many are waiting", "account", stream.Account,
			"stream", stream.Stream, "consumer", c.Name, "user", origin.Client.User)
	}
}
