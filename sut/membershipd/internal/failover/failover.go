// Package failover elects new leaders as soon as a quorum has lost the old ones. nats-server waits
// for a timer of 4 to 9 s in each Raft group. This package only decides when that timer expires, and
// when a leader steps down. Raft is safe whenever these happen.
//
//	routes close, or stay silent ──> the node is lost                        detector.go
//	  ├─ this node follows it ──> ask the other members: the pre-vote        poll.go, passive.go
//	  │    ├─ a quorum has no leader ──> the best log campaigns at once      prevote.go, election.go
//	  │    └─ otherwise ──> postpone the timer, so that the term stays
//	  └─ this node leads
//	       ├─ the lost nodes are a quorum ──> step down                      elector.go
//	       └─ another member still hears the lost node ──> hand over to it   handover.go
//
// A group without any leader takes the same way, as after a cold start. Wherever a pre-vote cannot
// decide, nats-server's timer runs on. Members in memory or with empty logs ask all nodes, and wait for one
// that has a newer log.
//
// A deposed leader drops its uncommitted entries at once, so that it counts for a quorum again: conflict.go.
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

// Values of [Config.After].
const (
	MinAfter     = minTimeout
	DefaultAfter = 3 * time.Second // nats-server keeps its leaders through such a pause, and clients count on that
	MaxAfter     = 5 * time.Second // about what nats-server's own timers take
)

// Config is what [Run] needs.
type Config struct {
	Server *server.Server // started
	System *nats.Conn     // in its system account
	Log    *slog.Logger
	// Passive leaves elections to nats-server. Only Server is needed then.
	Passive bool
	// After is how long a node may be silent before it loses its leaderships.
	After time.Duration
	// Beat sends a message to all other nodes. With ask, they answer it.
	Beat func(ask bool)
	// Wake shall be signalled when a route opens or closes. Otherwise the next tick notices it.
	Wake tick.Signal
	// Leadership moves the leaders.
	Leadership *leadership.Owner
}

// Run watches the other nodes and all Raft groups of the server, until ctx ends.
func Run(ctx context.Context, cfg Config) error {
	if cfg.Passive {
		runPassive(ctx, cfg.Server)
		return nil
	}
	raft := seam.OpenRaft(cfg.Server)
	if raft == nil {
		return nil // the server stops
	}
	routes := seam.OpenRoutes(cfg.Server)
	d := newDetector(cfg.Server, cfg.After, cfg.Log, cfg.Wake.Send)
	e := &elector{Config: cfg, self: cfg.Server.NodeName(), raft: raft, detector: d, catchups: catchups{},
		conflicts: tick.NewSignal(), workarounds: workaround.FromContext(ctx)}
	h := &handover{Config: cfg, self: e.self, raft: raft, detector: d, passed: map[string]time.Time{}}
	for subject, answer := range map[string]nats.MsgHandler{
		subjectPrevote: sysreq.Handler(e.answer),
		subjectBound:   sysreq.Handler(raft.Bound),
		subjectReach:   sysreq.Handler(h.answer),
	} {
		sub, err := cfg.System.Subscribe(subject+e.self, answer)
		if err != nil {
			return fmt.Errorf("listen for the other nodes: %w", err)
		}
		defer sub.Unsubscribe() //nolint:errcheck // the connection is about to close
	}

	ctx, cancel := context.WithCancel(ctx)
	var tasks sync.WaitGroup
	defer tasks.Wait()
	defer cancel()
	ticks := tick.NewSignal()
	tasks.Go(func() { e.dropConflicts(ctx) })
	tasks.Go(func() { h.run(ctx) })
	tasks.Go(func() { // on its own, because a pre-vote waits for answers
		for tick.Wait(ctx, tickInterval) {
			silent := d.tick()
			ticks.Send()
			cfg.Beat(silent) // a passive node beats only once a second, unless it is asked
			d.keepRoutes(routes, e.workarounds)
		}
	})
	e.run(ctx, ticks)
	return nil
}
