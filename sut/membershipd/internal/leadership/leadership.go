// Package leadership alone moves leaders and holds replicas back. Other packages decide when, and give their Reason.
//
//	Hold, Release        an effect lasts until its last reason is released    holds.go, effects.go
//	StepDown, Campaign   one group gets another leader                        moves.go
//	Resign, Stopping     all groups do, because the server stops              moves.go
//	Moves, and the log   why each leader was moved                            journal.go
//
// A hook of the server may call it, unless the server holds the lock of that replica or of its Raft member.
package leadership

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
)

// Owner acts on the replicas of one server. A nil Owner can only move single leaders, and records nothing.
type Owner struct {
	srv        *server.Server
	stopping   atomic.Bool // no member may lead again
	journal    journal
	candidates sync.Map // server.RaftNode whose campaign may be about to begin

	mu      sync.Mutex // never held while waiting for another lock
	holds   map[target]*hold
	sweepAt int // the number of holds at which those of closed replicas are forgotten
}

// New takes a server that need not have started.
func New(srv *server.Server, log *slog.Logger) *Owner {
	return &Owner{srv: srv, journal: journal{log: log}, holds: map[target]*hold{}}
}

type contextKey struct{}

// NewContext carries an Owner into the daemon's public packages, whose signatures cannot name it.
func NewContext(ctx context.Context, o *Owner) context.Context {
	return context.WithValue(ctx, contextKey{}, o)
}

// FromContext returns nil outside of a node.
func FromContext(ctx context.Context) *Owner {
	o, _ := ctx.Value(contextKey{}).(*Owner)
	return o
}
