// Package memory limits how much of a node's memory client connections and stream queues can use.
//
// nats-server limits the pending outbound data of each connection separately. With a limit that is large enough for a
// worker with a backlog, a few hundred connections can exhaust the node's memory. A [Budget] therefore limits their
// sum. It samples all connections periodically, and enforces two limits: one on each user's stuck connections (those
// that have stopped reading), and one on all connections together. When a limit is exceeded, it closes the connections
// that have held the most memory for the longest.
package memory

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
)

const (
	interval = 125 * time.Millisecond
	// A connection is stuck after this many consecutive samples without progress. Counting samples instead of time
	// means that a pause of the node itself counts only once.
	stuckSamples = 8
	// One user's stuck connections may together hold this many times the pending limit of a single connection.
	stuckBacklogs = 8
	// All connections together may hold 1/budgetDivisor of the available memory. Garbage collection overhead doubles
	// the actual usage.
	budgetDivisor    = 4
	subscriptionSize = 1 << 10 // an estimate, in bytes
)

// Socket is the network side of a connection.
type Socket interface {
	Writes() uint64 // a counter that stops increasing while the client does not read
	Drop()          // closes the connection
}

type connection struct {
	user   string
	socket Socket
	read   func() seam.ClientLoad

	// ClientLoad is the server's state at the last sample. Its Pending is the number of bytes that wait to be written to
	// the client, and MaxPending is the server's limit on them.
	seam.ClientLoad
	writes         uint64 // Socket.Writes at the last sample
	stalledSamples int64  // consecutive samples with pending data but no write
}

func (c *connection) sample() {
	c.ClientLoad = c.read()
	c.stalledSamples++
	if writes := c.socket.Writes(); writes != c.writes || c.Pending == 0 {
		c.writes, c.stalledSamples = writes, 0
	}
}

// size estimates the bytes that the connection holds.
func (c *connection) size() int64 { return c.Pending + int64(c.Subscriptions)*subscriptionSize }

// score is the connection's size, with pending data weighted by how long it has been stalled.
func (c *connection) score() int64 { return c.size() + c.Pending*c.stalledSamples }

// A Budget limits the total memory of one node's client connections.
type Budget struct {
	limit int64
	log   *slog.Logger
	all   []*connection // only Run uses it

	mu    sync.Mutex
	added []*connection // not yet moved to all
}

// NewBudget returns a Budget for a node with the given bytes of memory; see [AvailableBytes].
func NewBudget(available int64, log *slog.Logger) *Budget {
	return &Budget{limit: available / budgetDivisor, log: log}
}

// Add includes a connection in the budget until the connection is closed.
func (b *Budget) Add(user string, socket Socket, load func() seam.ClientLoad) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.added = append(b.added, &connection{user: user, socket: socket, read: load})
}

// Run enforces the budget until ctx ends.
func (b *Budget) Run(ctx context.Context) {
	for tick.Wait(ctx, interval) {
		b.enforce()
	}
}

func (b *Budget) enforce() {
	b.mu.Lock()
	b.all = append(b.all, b.added...)
	b.added = nil
	b.mu.Unlock()
	for _, c := range b.all {
		c.sample()
	}
	b.limitStuck()
	b.shed(b.all, b.limit, "all connections of this node")
	b.all = slices.DeleteFunc(b.all, func(c *connection) bool { return c.Closed })
}

func (b *Budget) limitStuck() {
	stuck := map[string][]*connection{}
	for _, c := range b.all {
		if c.stalledSamples >= stuckSamples {
			stuck[c.user] = append(stuck[c.user], c)
		}
	}
	for _, conns := range stuck {
		limit := stuckBacklogs * max(conns[0].MaxPending, server.MAX_PENDING_SIZE) // all belong to one user
		b.shed(conns, limit, "the user's connections that do not read")
	}
}

// shed closes connections, in the order of worstFirst, until the rest fit within limit. scope describes conns for the
// log.
func (b *Budget) shed(conns []*connection, limit int64, scope string) {
	excess := -limit
	for _, c := range conns {
		excess += c.size()
	}
	if excess <= 0 {
		return
	}
	closed := map[string]int{}
	for _, c := range worstFirst(conns) {
		if excess <= 0 {
			break
		}
		c.socket.Drop()
		excess -= c.size()
		c.ClientLoad = seam.ClientLoad{Closed: true} // so that the next limit does not count it again
		closed[c.user]++
	}
	for user, n := range closed {
		b.log.Warn("close connections that hold too much memory", "user", user, "closed", n, "limit", limit, "of", scope)
	}
}

// worstFirst returns the connections in the order in which to close them: always the highest-scoring connection of the
// user with the highest remaining total. That way a user cannot escape by spreading data over many connections.
//
// A connection's rank is its score plus the scores of its user's smaller connections. For example, if user A has the
// scores 3, 3 and 3, and user B has 5, the ranks are 9, 6 and 3 for A, and 5 for B. The order is A, A, B, A.
func worstFirst(conns []*connection) []*connection {
	conns = slices.SortedFunc(slices.Values(conns), func(a, b *connection) int {
		return cmp.Compare(a.score(), b.score())
	})
	userTotal, rank := map[string]int64{}, map[*connection]int64{}
	for _, c := range conns {
		userTotal[c.user] += c.score()
		rank[c] = userTotal[c.user]
	}
	slices.SortFunc(conns, func(a, b *connection) int { return cmp.Compare(rank[b], rank[a]) })
	return conns
}
