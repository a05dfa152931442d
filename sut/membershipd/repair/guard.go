package repair

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/lease"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/store"
)

// Policies say what a node does when the audit finds damage.
const (
	// PolicyRepair heals it, and waits for other nodes where they may have what is missing.
	PolicyRepair = "repair"
	// PolicySalvage does not wait: it goes on with what the nodes have that answer.
	PolicySalvage = "salvage"
	// PolicyHalt waits for a person.
	PolicyHalt = "halt"
	// PolicyIgnore audits nothing.
	PolicyIgnore = "ignore"
)

const (
	retryInterval = time.Second // after a round in which something was left to wait for
	shown         = 5           // of a list for people
)

// Guard holds back the embedded server until the store is whole, and watches the store from then on.
type Guard struct {
	cfg    Config
	log    *slog.Logger
	now    func() time.Time
	reason atomic.Pointer[string]
	status atomic.Pointer[health.Store]

	progress      atomic.Pointer[progress]      // nil unless an audit or a repair runs
	held          lease.Set                     // blocks that the server must not open before they verify
	server        atomic.Pointer[server.Server] // see Use
	leaseWarning  sync.Once
	scrubPosition atomic.Pointer[position] // the last block of the pass so far
	watch         atomic.Pointer[watch]    // nil while the node starts or stops
	leaving       atomic.Int32             // see WaitForTurn
	frozen        atomic.Bool              // see stopForDamage
	halted        atomic.Bool              // see halt
	haltSignal    chan struct{}            // closed at the first halt

	signalDamage sync.Once
	damageFound  chan struct{} // see DamageFound

	peerID         string // this node's name in Raft groups
	inventories    *inventories
	streamsAtStart []string // sorted targets; see NoteStreams
	// ledEmpty has the targets of the streams that this node has led without messages. It is nil once the search for
	// vanished streams is over.
	ledEmpty atomic.Pointer[sync.Map]

	superseded   map[string]bool // directories that were moved out of the store, and need no repair
	auditedClean map[string]bool // directories in which the audit found neither damage nor false tombstones

	mu          sync.Mutex
	quarantines map[string]quarantine // by directory
	holes       map[string][]gap      // that are not repaired yet, by target

	droppedAtStart map[string][]uint64 // by target
}

// Config is what a guard needs to know of its node.
type Config struct {
	Name        string
	DataDir     string
	Keys        store.Keys
	Policy      string
	ClusterSize func() int
	Fatal       <-chan error // ends the wait for other nodes
	Fail        func(error)  // stops the running node
	Ready       func() bool  // the node runs, and all of its replicas are current

	ScrubRate     int64         // bytes a second; 0 for no scrub
	ScrubInterval time.Duration // between two passes
}

// New returns a guard that has not looked at anything yet.
func New(cfg Config, log *slog.Logger) *Guard {
	g := &Guard{cfg: cfg, log: log, now: time.Now, quarantines: map[string]quarantine{}, holes: map[string][]gap{},
		superseded: map[string]bool{}, droppedAtStart: map[string][]uint64{}, haltSignal: make(chan struct{}),
		auditedClean: map[string]bool{}, damageFound: make(chan struct{})}
	g.peerID = store.PeerID(cfg.Name)
	g.inventories = &inventories{path: filepath.Join(cfg.DataDir, inventoriesFile)}
	status := health.Store{Policy: cfg.Policy}
	if cfg.Policy != PolicyIgnore && cfg.ScrubRate > 0 {
		status.Scrub = health.Scrub{Rate: cfg.ScrubRate, IntervalSeconds: cfg.ScrubInterval.Seconds()}
	}
	g.status.Store(&status)
	g.scrubPosition.Store(&position{})
	return g
}

// Reason says why the server does not start yet. It is "" once nothing holds it back.
func (g *Guard) Reason() string {
	if r := g.reason.Load(); r != nil && *r != "" {
		return *r + g.progress.Load().suffix()
	}
	return ""
}

// SetReason sets why the server does not start yet, for checks outside this package.
func (g *Guard) SetReason(why string) { g.reason.Store(&why) }

// Status is what is known of the store.
func (g *Guard) Status() health.Store {
	s := *g.status.Load()
	s.Scrub.UnverifiedBytes = g.held.Bytes()
	return s
}

func (g *Guard) updateStatus(change func(*health.Store)) {
	g.mu.Lock()
	defer g.mu.Unlock()
	s := *g.status.Load()
	change(&s)
	g.status.Store(&s)
}

// Repair returns true when the server may start. It returns false when ctx ended before.
func (g *Guard) Repair(ctx context.Context, connect streams.Connector) (bool, error) {
	if err := g.cfg.Keys.FinishRepairs(g.cfg.DataDir); err != nil {
		return false, fmt.Errorf("finish the last repair: %w", err)
	}
	if err := g.afterCrash(workaround.FromContext(ctx)); err != nil {
		return false, err
	}
	if err := g.useSentSnapshots(ctx); err != nil {
		return false, err
	}
	if g.cfg.Policy == PolicyIgnore {
		g.log.Warn("the store is not audited: damaged data may be served", "on_corruption", g.cfg.Policy)
		return true, nil
	}
	damaged, err := g.audit(ctx)
	if ctx.Err() != nil {
		return false, nil //nolint:nilerr // a polite end
	}
	if err != nil {
		return false, fmt.Errorf("audit the store: %w", err)
	}
	if len(damaged) == 0 || mutant.Planted == mutant.AuditSkipped {
		return true, nil
	}
	for _, d := range damaged {
		g.setHoles(d.target(), d.found.Holes)
		g.log.Error("the store is damaged", "what", d.String(), "on_corruption", g.cfg.Policy)
	}
	g.updateStatus(func(s *health.Store) { s.Damaged = list(damaged) })
	if g.cfg.Policy == PolicyHalt {
		g.SetReason(fmt.Sprintf("the store is damaged: %s; this node waits for a person, because of --on-corruption=%s",
			strings.Join(list(damaged), "; "), PolicyHalt))
		<-ctx.Done()
		return false, nil
	}
	return g.untilWhole(ctx, connect, damaged, g.heal)
}

// list is for people: the first few.
func list(damaged []*storedReplica) (out []string) {
	for i, d := range damaged {
		if i == shown {
			return append(out, fmt.Sprintf("and %d more", len(damaged)-shown))
		}
		out = append(out, d.String())
	}
	return out
}

// untilWhole repairs each copy, and tries again with those that need something that no node has
// given yet. It returns false when ctx ended before.
func (g *Guard) untilWhole(ctx context.Context, connect streams.Connector, damaged []*storedReplica,
	repair func(context.Context, *others, *storedReplica) error) (bool, error) {
	peers := g.others(connect)
	defer peers.close()
	defer g.SetReason("")
	defer g.showProgress(0)()
	t := time.NewTicker(retryInterval)
	defer t.Stop()
	for why := strings.Join(list(damaged), "; "); ; {
		g.SetReason("this node repairs its store: " + why)
		peers.present = nil
		var left []string
		damaged = slices.DeleteFunc(damaged, func(d *storedReplica) bool {
			err := repair(ctx, peers, d)
			if err != nil {
				left = append(left, d.String()+": "+err.Error())
			}
			return err == nil
		})
		g.updateStatus(func(s *health.Store) { s.Damaged = list(damaged) })
		if len(damaged) == 0 {
			err := g.useSentSnapshots(ctx) // of the logs that were damaged
			return err == nil, err
		}
		if now := strings.Join(left[:min(len(left), shown)], "; "); now != why && ctx.Err() == nil {
			g.log.Warn("this node does not start yet", "why", now)
			why = now
		}
		select {
		case err := <-g.cfg.Fatal:
			return false, err
		case <-ctx.Done():
			return false, nil
		case <-t.C:
		}
	}
}

// useSentSnapshots prevents that nats-server removes messages that it cannot get back.
func (g *Guard) useSentSnapshots(ctx context.Context) error {
	set := workaround.FromContext(ctx)
	if !set.On(workaround.KeepUnloggedMessages) {
		return nil
	}
	logs, err := g.logs()
	if errors.Is(err, store.ErrNoStore) {
		return nil
	}
	for _, l := range logs {
		used, errUse := l.UseSentSnapshot(ctx)
		if errUse != nil {
			err = errors.Join(err, fmt.Errorf("prepare the Raft log %s: %w", l.Name, errUse))
		}
		if used {
			set.Count(workaround.KeepUnloggedMessages)
			g.log.Info("this node starts from the snapshot that the stream's leader sent", "raft_log", l.Name, "stream",
				l.Owner())
		}
	}
	return err
}
