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

// The range and the default of [Config.After].
const (
	MinAfter     = minTimeout
	DefaultAfter = 3 * time.Second // nats-server's leaders survive such a pause, and clients rely on that
	MaxAfter     = 5 * time.Second // about what nats-server's own timers take
)

// Config configures [Run].
type Config struct {
	Server *server.Server // must have started
	System *nats.Conn     // a connection to the server's system account
	Log    *slog.Logger
	// Passive leaves elections to nats-server. No other field but Server is needed then.
	Passive bool
	// After is how long a node may be silent before it loses its leaderships.
	After time.Duration
	// Beat sends a heartbeat to all other nodes. If ask is set, they reply to it.
	Beat func(ask bool)
	// Wake should be signalled when a route opens or closes. Otherwise the change is noticed at the next tick.
	Wake tick.Signal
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
	d := newDetector(cfg.Server, cfg.After, cfg.Log, cfg.Wake.Send)
	e := &elector{Config: cfg, self: cfg.Server.NodeName(), raft: raft, detector: d, catchupRetries: catchupRetries{},
		conflicts: tick.NewSignal(), workarounds: workaround.FromContext(ctx)}
	h := &handover{Config: cfg, self: e.self, raft: raft, detector: d, handedOverAt: map[string]time.Time{}}
	for subject, answer := range map[string]nats.MsgHandler{
		subjectPrevote: sysreq.Handler(e.answer),
		subjectBound:   sysreq.Handler(raft.MatchLimit),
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
	tasks.Go(func() { e.truncateConflicts(ctx) })
	tasks.Go(func() { h.run(ctx) })
	tasks.Go(func() { // separate from the elector, which blocks while a pre-vote waits for answers
		for tick.Wait(ctx, tickInterval) {
			anyQuiet := d.tick()
			ticks.Send()
			cfg.Beat(anyQuiet) // a passive node beats only once a second, unless it is asked
			d.keepBusyRoutesOpen(routes, e.workarounds)
		}
	})
	e.run(ctx, ticks)
	return nil
}
