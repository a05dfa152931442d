package calls

import (
	"encoding/json"
	"sync"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
)

// This file remembers the latest deletions of consumers for the audit trail. nats-server's advisory for a deletion does
// not say whether the consumer was durable. The meta group's log entry does, and every node sees that entry before it
// responds to the client.

// minRemovals is how many of the latest removals a node remembers at least. It is several times the length of the audit
// trail's queue.
const minRemovals = 4096

type consumerName struct {
	streamName
	consumer string
}

type removal struct {
	created string
	config  json.RawMessage // decoded only on the node that records the deletion
}

// recentRemovals holds the latest removal of each name. When newer is full, it replaces older.
type recentRemovals struct {
	mu           sync.Mutex
	newer, older map[consumerName]removal
}

func (r *recentRemovals) add(stream streamName, c seam.ConsumerEntry) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.newer == nil || len(r.newer) == minRemovals {
		r.newer, r.older = map[consumerName]removal{}, r.newer
	}
	r.newer[consumerName{stream, c.Name}] = removal{c.Created, c.RawConfig}
}

// DeletedConsumer describes the most recently deleted consumer of a name. created identifies that consumer on all
// nodes, and is empty if this node remembers no such deletion.
func (g *Guard) DeletedConsumer(account, stream, consumer string) (created string, temporary bool) {
	name := consumerName{streamName{account, stream}, consumer}
	g.removals.mu.Lock()
	r, known := g.removals.newer[name]
	if !known {
		r, known = g.removals.older[name]
	}
	g.removals.mu.Unlock()
	return r.created, known && seam.ConsumerEntry{RawConfig: r.config}.Config().Durable == ""
}
