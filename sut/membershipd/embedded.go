package membershipd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/internal/mark"
	"github.com/unibus/unibus/sut/membershipd/internal/calls"
	"github.com/unibus/unibus/sut/membershipd/internal/diverged"
	"github.com/unibus/unibus/sut/membershipd/internal/edits"
	"github.com/unibus/unibus/sut/membershipd/internal/opening"
	"github.com/unibus/unibus/sut/membershipd/internal/probation"
	"github.com/unibus/unibus/sut/membershipd/internal/replay"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/membershipd/repair"
	"github.com/unibus/unibus/sut/membershipd/streams"
	"github.com/unibus/unibus/sut/store"
)

// embedding is what differs between the users of a node's store: the daemon and Recover.
type embedding struct {
	cfg    Config
	opts   *server.Options
	alone  bool // the cluster has no other node
	log    *slog.Logger
	events *seam.Events // newEmbedded adds the hooks that concern the store
	guard  *repair.Guard
	peers  streams.Connector // reaches the nodes that help with a repair
	failOn func(error)       // gets nil, or an error after which the server must stop

	// resync may fetch streams again after the repair. It reports whether the server may start. nil for none.
	resync func() (bool, error)
	// released is called when replicas that were on probation begin to serve.
	released func()
	// admit sets up who may connect to the new server.
	admit func(*server.Server) error
}

// embedded is a server on a node's store, with the guards against its bugs.
type embedded struct {
	embedding

	srv       *server.Server
	diverged  *diverged.Dir
	keeper    *replay.Keeper
	calls     *calls.Guard
	probation *probation.Watch
}

// newEmbedded is the only way to open a node's store: a bare nats-server drops messages when it does so. It prepares
// the files, and builds a guarded server. The caller starts that, and then calls runGuards.
//
// It returns nil if ctx ends during a repair. life must last as long as the server.
func newEmbedded(ctx, life context.Context, with embedding) (e *embedded, err error) {
	_, errStop := os.Stat(filepath.Join(with.cfg.DataDir, mark.CleanStopFile)) // the repair removes it
	if ready, err := with.prepareFiles(ctx); !ready {
		return nil, err
	}
	e = &embedded{embedding: with}
	set := workaround.FromContext(life)
	if set.Use(workaround.MirrorReads) {
		seam.ShortenSourceWait()
	}
	// Without this, a replica that catches up by a snapshot does not learn how far its sources are copied.
	e.opts.FeatureFlags = map[string]bool{server.FeatureFlagJsSnapshotSources: true}
	if e.srv, err = server.NewServer(e.opts); err != nil {
		return nil, fmt.Errorf("%w: %w", errServer, err)
	}
	if err := e.admit(e.srv); err != nil {
		return nil, err
	}
	if e.alone {
		if err := seam.AllowAlone(e.srv); err != nil {
			return nil, err
		}
	}
	e.guard.Use(e.srv)
	e.events.On(seam.BadRecord, func(bad seam.Event) {
		if set.Use(workaround.BadRecord) && !e.guard.MayRebuild(bad.Path) {
			bad.Block() // the process ends before the server can cut the block off
		}
	})
	e.diverged = &diverged.Dir{DataDir: e.cfg.DataDir, Key: e.cfg.Encryption.keys().Key}
	e.calls = calls.New(e.srv, set, e.diverged, e.log, e.failOn)
	e.probation = probation.New(probation.Config{Server: e.srv, Log: e.log, FailOn: e.failOn, Released: e.released,
		Alone: e.alone, Campaigns: !e.cfg.FastFailover, Workarounds: set,
		Applies: func(m seam.Machine) { e.keeper.Applies(m) }})
	e.probation.Attach(e.events)
	if err := e.guardOpening(life, errStop != nil); err != nil {
		return nil, err
	}
	e.calls.Attach(e.events)
	if err := e.events.Attach(e.srv, e.opts.Debug); err != nil {
		return nil, err
	}
	return e, nil
}

// prepareFiles reports whether the server may start.
func (e embedding) prepareFiles(ctx context.Context) (bool, error) {
	if err := calls.DropUnfinished(e.cfg.DataDir, streams.AccountBus, e.log); err != nil {
		return false, fmt.Errorf("drop an unfinished restore: %w", err)
	}
	if whole, err := e.guard.Repair(ctx, e.peers); !whole {
		return false, err
	}
	if e.resync != nil {
		if there, err := e.resync(); !there {
			return false, err
		}
	}
	if err := convertStore(ctx, e.cfg, e.guard, e.log); err != nil {
		return false, err
	}
	err := e.guard.ProtectCompressed(context.WithoutCancel(ctx))
	return err == nil, err
}

// guardOpening makes the last changes to the files, and sets the hooks for each stream that the server opens.
func (e *embedded) guardOpening(ctx context.Context, crashed bool) error {
	keys := e.cfg.Encryption.keys()
	logs, err := keys.RaftGroups(e.cfg.DataDir)
	if err != nil && !errors.Is(err, store.ErrNoStore) {
		return fmt.Errorf("list the Raft logs: %w", err)
	}
	set := workaround.FromContext(ctx)
	opened, err := opening.Prepare(keys, e.cfg.DataDir, set)
	e.keeper = replay.New(replay.Config{Server: e.srv, Logs: logs, Log: e.log, Limits: opened.Limits, Crashed: crashed,
		Workarounds: set})
	e.events.On(seam.StreamOpens, func(s seam.Event) { e.failOn(opened.Begin(s.Account, s.Stream)) })
	e.events.On(seam.StreamOpened, func(s seam.Event) {
		e.failOn(e.keeper.Recovered(ctx, s.Account, s.Stream)) // limits come back when no removed message counts
		e.guard.Recovered(s.Account, s.Stream)
		e.failOn(opened.Finish(e.srv, s.Account, s.Stream))
	})
	return err
}

// runGuards starts the guards of the running server. They end with ctx. sys is in the system account. healthy tells
// of this node, and peersUp of the others.
func (e *embedded) runGuards(ctx context.Context, tasks *sync.WaitGroup, sys *nats.Conn, healthy func() bool,
	peersUp func() map[string]bool) error {
	if err := e.calls.Start(ctx, tasks, sys, healthy); err != nil {
		return err
	}
	tasks.Go(func() { e.failOn(e.probation.Run(ctx)) })
	tasks.Go(func() { e.failOn(e.keeper.Run(ctx, streams.AccountBus, streams.AccountControl)) })
	tasks.Go(func() {
		e.failOn(edits.Run(ctx, edits.Config{Server: e.srv, System: sys, Log: e.log, Peers: peersUp,
			Checkpoint: e.keeper.Checkpoint}))
	})
	return nil
}
