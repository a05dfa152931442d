// Package memory bounds what client connections and stream queues hold of a node's memory.
//
// nats-server limits each connection by itself. A limit that fits a worker with a backlog lets a few hundred
// connections end the node. So a Budget limits their sum, and closes those that hold the most for the longest.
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
	// A connection is stuck after so many looks without progress. A pause of the node itself counts as one.
	stuckLooks = 8
	// The stuck connections of one user may hold as much as so many full ones.
	stuckBacklogs = 8
	// All connections may hold one part in so many. The garbage collector doubles it.
	nodeShare        = 4
	subscriptionSize = 1 << 10 // an estimate, in bytes
)

// Socket is the network side of a connection.
type Socket interface {
	Writes() uint64 // stands still while the client does not read
	Drop()
}

type connection struct {
	user   string
	socket Socket
	read   func() seam.ClientLoad

	seam.ClientLoad // at the last look
	writes          uint64
	waited          int64 // looks since it last took a pending byte
}

func (c *connection) look() {
	c.ClientLoad = c.read()
	c.waited++
	if writes := c.socket.Writes(); writes != c.writes || c.Pending == 0 {
		c.writes, c.waited = writes, 0
	}
}

func (c *connection) size() int64  { return c.Pending + int64(c.Subscriptions)*subscriptionSize }
func (c *connection) blame() int64 { return c.size() + c.Pending*c.waited }

// Budget is that of one node.
type Budget struct {
	limit int64
	log   *slog.Logger
	all   []*connection // only Run uses it

	mu    sync.Mutex
	added []*connection
}

// NewBudget takes the bytes that the node has in all: see [Available].
func NewBudget(available int64, log *slog.Logger) *Budget {
	return &Budget{limit: available / nodeShare, log: log}
}

// Add counts a connection until it is closed.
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
	b.all, b.added = append(b.all, b.added...), nil
	b.mu.Unlock()
	for _, c := range b.all {
		c.look()
	}
	b.limitStuck()
	b.shed(b.all, b.limit, "all connections of this node")
	b.all = slices.DeleteFunc(b.all, func(c *connection) bool { return c.Closed })
}

func (b *Budget) limitStuck() {
	stuck := map[string][]*connection{}
	for _, c := range b.all {
		if c.waited >= stuckLooks {
			stuck[c.user] = append(stuck[c.user], c)
		}
	}
	for _, own := range stuck {
		limit := stuckBacklogs * max(own[0].MaxPending, server.MAX_PENDING_SIZE)
		b.shed(own, limit, "the user's connections that do not read")
	}
}

// shed closes connections until the rest fits the limit. It begins with the worst one of the worst user.
func (b *Budget) shed(among []*connection, limit int64, of string) {
	excess := -limit
	for _, c := range among {
		excess += c.size()
	}
	if excess <= 0 {
		return
	}
	closed := map[string]int{}
	for _, c := range worstFirst(among) {
		if excess <= 0 {
			break
		}
		c.socket.Drop()
		excess -= c.size()
		c.ClientLoad = seam.ClientLoad{Closed: true}
		closed[c.user]++
	}
	for user, n := range closed {
		b.log.Warn("close connections that hold too much memory", "user", user, "closed", n, "limit", limit, "of", of)
	}
}

// worstFirst ranks each connection by the blame that its user has left once the user's worse ones are closed.
func worstFirst(all []*connection) []*connection {
	all = slices.SortedFunc(slices.Values(all), func(a, b *connection) int { return cmp.Compare(a.blame(), b.blame()) })
	ofUser, rank := map[string]int64{}, map[*connection]int64{}
	for _, c := range all {
		ofUser[c.user] += c.blame()
		rank[c] = ofUser[c.user]
	}
	slices.SortFunc(all, func(a, b *connection) int { return cmp.Compare(rank[b], rank[a]) })
	return all
}
