// Package leadership is the one place where the daemon moves Raft leaders and keeps replicas from leading or
// serving. Other packages decide when to do so, and pass a Reason.
//
// nats-server has a single switch for each restriction, such as a Raft node's observer flag, and several mechanisms
// can need the same switch at once. If each set it directly, the end of a probation could let a replica lead that is
// still fenced. So an Owner tracks the reasons for each restriction, and lifts it only with the last one. It also
// leaves in place the restrictions that nats-server has imposed itself.
//
// The package uses these terms:
//
//   - An effect is something withheld from a replica: leading, applying its log, direct gets or deliveries
//     (effects.go).
//   - A hold is one effect on one replica, with the reasons for it (holds.go).
//   - A move is a step-down or a campaign (moves.go). Moves are counted and logged by reason (journal.go).
//
// reasons.go lists the effects of each Reason. ARCHITECTURE.md says what ends each hold, and which holds wait for
// each other.
//
// A server hook may call this package, unless the server holds the lock of the replica or of its Raft node.
package leadership

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
)

// An Owner moves the leaders and holds the replicas of one server. A nil Owner supports only the moves of a single
// group, and does not record them.
type Owner struct {
	srv        *server.Server
	stopping   atomic.Bool // the server is stopping, so no Raft node may lead again
	journal    journal
	candidates sync.Map // the set of server.RaftNode that watchCampaign is watching

	mu      sync.Mutex // guards the fields below; never held while waiting for another lock
	holds   map[target]*hold
	sweepAt int // the size of holds at which the holds of closed replicas are dropped
}

// New returns an Owner for srv, which need not have started.
func New(srv *server.Server, log *slog.Logger) *Owner {
	return &Owner{srv: srv, journal: journal{log: log}, holds: map[target]*hold{}}
}

type contextKey struct{}

// NewContext returns a context that carries o. It passes the Owner to the daemon's public packages, whose signatures
// cannot mention an internal type.
func NewContext(ctx context.Context, o *Owner) context.Context {
	return context.WithValue(ctx, contextKey{}, o)
}

// FromContext returns the Owner that ctx carries, or nil.
func FromContext(ctx context.Context) *Owner {
	o, _ := ctx.Value(contextKey{}).(*Owner)
	return o
}
