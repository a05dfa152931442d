package failover

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/sysreq"
	"github.com/unibus/unibus/sut/membershipd/internal/tick"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file starts the parts of fast failover, which elects new Raft leaders as soon as a quorum has lost the old
// ones. The detector decides which nodes are lost (detector.go). The elector polls the other members of each
// leaderless group in a pre-vote, and campaigns if it would win (elector.go). The handover moves leaderships away
// from a broken link between two nodes (handover.go). Package seam gives access to nats-server's internals.

// The range and the default of [Config.After].
const (
	MinLostTimeout     = minTimeout
	DefaultLostTimeout = 3 * time.Second // nats-server's leaders survive such a pause, and clients rely on that
	MaxLostTimeout     = 5 * time.Second // about what nats-server's own timers take
)

// Config configures [Run].
type Config struct {
	Server  *server.Server // must have started
	SysConn *nats.Conn     // a connection to the server's system account
	Log     *slog.Logger
	// Passive leaves elections to nats-server. No other field but Server is needed then.
	Passive bool
	// After is how long a node may be silent before it loses its leaderships.
	After time.Duration
	// SendHeartbeat sends a heartbeat to all other nodes. If ask is set, they reply to it.
	SendHeartbeat func(ask bool)
	// RouteChanged should be signalled when a route opens or closes. Otherwise the change is noticed at the next tick.
	RouteChanged tick.Signal
	// Leadership carries out campaigns and step-downs.
	Leadership *leadership.Owner
}

// Run watches the other nodes and all Raft groups of the server, until ctx ends.
func Run(ctx context.Context, cfg Config) error {
	if cfg.Passive {
		runPassive(ctx, cfg.Server)
		return nil
	}
	raft := seam.RaftOf(cfg.Server)
	if raft == nil {
		return nil // the server is stopping
	}
	routes := seam.RoutesOf(cfg.Server)
	d := newDetector(cfg.Server, cfg.After, cfg.Log, cfg.RouteChanged.Send)
	e := &elector{Config: cfg, self: cfg.Server.NodeName(), raft: raft, detector: d, catchupRetries: catchupRetries{},
		conflictSignal: tick.NewSignal(), workarounds: workaround.FromContext(ctx)}
	h := &handover{Config: cfg, self: e.self, raft: raft, detector: d, handedOverAt: map[string]time.Time{}}
	// Answer the other nodes' requests. Each subject ends with the ID of the node that is asked.
	for subject, answer := range map[string]nats.MsgHandler{
		subjectPrevote:  sysreq.Handler(e.handlePrevote), // what is this node's Raft state in these groups?
		subjectLogMatch: sysreq.Handler(raft.MatchLimit), // up to where can a follower's log match this leader's?
		subjectReach:    sysreq.Handler(h.handleReach),   // whom does this node hear, and which groups could it lead?
	} {
		sub, err := cfg.SysConn.Subscribe(subject+e.self, answer)
		if err != nil {
			return fmt.Errorf("listen for the other nodes: %w", err)
		}
		defer sub.Unsubscribe() //nolint:errcheck // the connection is about to close
	}

	ctx, cancel := context.WithCancel(ctx)
	var tasks sync.WaitGroup
	defer tasks.Wait()
	// Deferred calls run in reverse order, so the tasks are cancelled before they are awaited.
	defer cancel()
	ticks := tick.NewSignal()
	tasks.Go(func() { e.truncateConflicts(ctx) }) // removes followers' log entries that conflict with the leader's
	tasks.Go(func() { h.run(ctx) })
	tasks.Go(func() { // separate from the elector, which blocks while a pre-vote waits for answers
		for tick.Wait(ctx, tickInterval) {
			anyQuiet := d.tick()
			ticks.Send()
			// Ask for replies if some node is quiet: a passive node beats only once a second, unless it is asked.
			cfg.SendHeartbeat(anyQuiet)
			d.keepBusyRoutesOpen(routes, e.workarounds)
		}
	})
	e.run(ctx, ticks)
	return nil
}
