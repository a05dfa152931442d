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
// reasons.go lists the effects of each Reason, and ARCHITECTURE.md says what ends each hold.
//
// # Why holds cannot deadlock
//
// Most holds protect against a replica whose messages may differ from those of its peers. A replica that returns is
// on Probation until it has been compared with them. If it differs, it may not lead (Fence), answer direct gets
// (ReplicaDiffers) or deliver (Outvoted), until a resync has replaced its data (Resyncing). A replica that has to catch
// up without a leader is Stranded.
//
// Some holds wait for another hold, or for a migration, in which nats-server scales or moves a stream or consumer.
// These waits form no cycle, and a new Reason must not create one:
//
//   - Probation, Fence, ReplicaDiffers and Outvoted wait for a replica comparison, and for a resync (Resyncing) if the
//     replica has diverged. Both need a stream leader but no consumer leader, and both continue during a migration.
//   - A comparison and a resync wait for a leader, which Fence can withhold. But the best replica is never fenced,
//     and if only a fenced replica can be elected, its fence is waived.
//   - A resync waits for another resync on the same node, which in turn waits only for its own group's leader.
//   - A migration waits for a consumer's only replica, which must lead in order to hand over its state. Probation
//     and Fence therefore let that replica lead, with its deliveries paused.
//   - A migration also waits for a replica that may not lead but is to become the only replica. The resync of that
//     replica does not wait for the migration, and the old replicas stay until the resync is done.
//   - Stranded waits for a new leader, or for a follower that has the messages. A diverged follower sends the
//     messages that it has without waiting for its own resync.
//
// Restore (the node receives a backup), DamagedBlock and the reasons that stop the server wait for no
// hold and no migration.
//
// # Limits
//
// For LameDuck, Shutdown and AuditStuck (the audit stream's leader refuses all records), nats-server moves the leaders
// of streams and consumers, and this package only records the moves. Three other restrictions have a single user and
// stay in that user's package: package repair freezes a damaged stream's files, package edits delays a leader's
// proposals, and package probation delays expiry, the leader's gets and the first replay.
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

	mu             sync.Mutex // guards the fields below; never held while waiting for another lock
	holds          map[target]*hold
	sweepThreshold int // the size of holds at which the holds of closed replicas are dropped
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
