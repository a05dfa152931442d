package embedded

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/unibus/unibus/sut/internal/mark"
	"github.com/unibus/unibus/sut/membershipd/internal/calls"
	"github.com/unibus/unibus/sut/membershipd/internal/diverged"
	"github.com/unibus/unibus/sut/membershipd/internal/edits"
	"github.com/unibus/unibus/sut/membershipd/internal/fence"
	"github.com/unibus/unibus/sut/membershipd/internal/groupcommit"
	"github.com/unibus/unibus/sut/membershipd/internal/inflight"
	"github.com/unibus/unibus/sut/membershipd/internal/leadership"
	"github.com/unibus/unibus/sut/membershipd/internal/opening"
	"github.com/unibus/unibus/sut/membershipd/internal/probation"
	"github.com/unibus/unibus/sut/membershipd/internal/replay"
	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/snapshot"
	"github.com/unibus/unibus/sut/membershipd/internal/space"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/supervisor"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
	"github.com/unibus/unibus/sut/store"
)

// This file assembles the embedded nats-server and its guards, the components that work around its bugs. Most of them
// hook into the server through cfg.Events, which calls them when the server logs certain lines, such as the opening of
// a stream. The operator can turn each workaround off.

// Open repairs and prepares a node's store, and returns a server with its hooks installed. It is the only safe way to
// open the store, because a plain nats-server drops messages while doing so. The caller must start the server and then
// call StartGuards.
//
// ctx covers the preparation: if it ends during a repair, Open returns a nil Server, possibly with a nil error.
// serverCtx must last as long as the server.
func Open(ctx, serverCtx context.Context, cfg Config) (s *Server, err error) {
	_, statErr := os.Stat(filepath.Join(cfg.DataDir, mark.CleanStopFile)) // check now: the repair removes the file
	crashed := statErr != nil
	if ready, err := cfg.prepareFiles(ctx); !ready {
		return nil, err
	}
	s = &Server{cfg: cfg}
	workarounds := workaround.FromContext(serverCtx)
	// CountIfOn reports whether a workaround is on, like On, and also counts a use of it.
	if workarounds.CountIfOn(workaround.MirrorReads) {
		seam.ShortenSourceWait()
	}
	// Without this flag, a replica that catches up from a snapshot does not learn its position in each source.
	cfg.Options.FeatureFlags = map[string]bool{
		server.FeatureFlagJsSnapshotSources: workarounds.On(workaround.SaveSourcePositions)}
	if s.NATS, err = server.NewServer(cfg.Options); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrFailed, err)
	}
	if err := cfg.SetUpAuth(s); err != nil {
		return nil, err
	}
	if cfg.SingleNode {
		seam.AllowSingleNode(s.NATS)
	}
	cfg.RepairGuard.Use(s.NATS) // RepairGuard verifies and repairs the store's files
	cfg.Events.On(seam.BadRecord, func(bad seam.Event) { cfg.preserveDamagedBlock(workarounds, bad) })
	if err := s.installGuards(serverCtx, workarounds, crashed); err != nil {
		return nil, err
	}
	if err := cfg.Events.Attach(s.NATS, cfg.Options.Debug); err != nil {
		return nil, err
	}
	return s, nil
}

// installGuards creates the guards, and registers their hooks with s.cfg.Events. It must run before those events are
// attached to the server. crashed means that the previous run did not stop cleanly.
func (s *Server) installGuards(serverCtx context.Context, workarounds *workaround.Set, crashed bool) error {
	cfg := s.cfg
	s.QuarantineDir = &diverged.Dir{DataDir: cfg.DataDir, Key: cfg.Keys.Key} // quarantines discarded messages
	s.Leadership = leadership.New(s.NATS, cfg.Log)                           // carries out step-downs and campaigns
	// CallGuard intercepts JetStream API requests.
	s.CallGuard = calls.New(s.NATS, workarounds, s.Leadership, s.QuarantineDir, cfg.Log, cfg.Fail)
	// Probation keeps a returning replica from serving until it agrees with a peer.
	// BeforeApply is a closure because s.LogReplay is set only later, by installOpenHooks.
	s.Probation = probation.New(probation.Config{Server: s.NATS, Log: cfg.Log, Leadership: s.Leadership,
		OnRelease: cfg.OnProbationEnd, StartsAlone: cfg.SingleNode, CampaignOnRelease: cfg.CampaignAfterProbation,
		Workarounds: workarounds, MayGiveUp: cfg.GiveUpProbation,
		BeforeApply: func(m seam.Machine) { s.LogReplay.BeforeApply(m) }})
	s.Probation.Attach(cfg.Events)
	if err := s.installOpenHooks(serverCtx, crashed); err != nil {
		return err
	}
	cfg.Events.On(seam.ConsumerLeads, func(e seam.Event) {
		seam.ChecksumConsumer(s.NATS, e.Account, e.Stream, e.Consumer)
	})
	// The order matters: group commit must see a new consumer before CallGuard saves the consumer's start position.
	s.groupCommit = groupcommit.New(s.NATS, cfg.Events, workarounds,
		func(err error) { cfg.Fail(fmt.Errorf("%w: %w", ErrFailed, err)) })
	s.CallGuard.RegisterHooks(cfg.Events) //nolint:contextcheck // the server calls the hooks
	// PullTracker ends the pull requests that a deposed consumer leader still holds.
	s.PullTracker = inflight.New(s.NATS, cfg.Events)
	return nil
}

// preserveDamagedBlock keeps the server from truncating a block with a bad record, which would hide the damage. The
// process then exits, and the next start repairs the block.
func (cfg Config) preserveDamagedBlock(workarounds *workaround.Set, bad seam.Event) {
	if !workarounds.On(workaround.BadRecord) {
		return
	}
	if !cfg.RepairGuard.MayRebuild(bad.Path) {
		workarounds.Count(workaround.BadRecord)
		bad.Block() // suspends the server's goroutine until the process exits
	}
}

// prepareFiles cleans up, repairs and converts the store's files. It reports whether the server may start.
func (cfg Config) prepareFiles(ctx context.Context) (bool, error) {
	if err := calls.DropUnfinishedRestores(cfg.DataDir, streams.AccountBus, cfg.Log); err != nil {
		return false, fmt.Errorf("drop an unfinished restore: %w", err)
	}
	if repaired, err := cfg.RepairGuard.Repair(ctx, cfg.Peers); !repaired {
		return false, err
	}
	if cfg.Resync != nil {
		if resynced, err := cfg.Resync(ctx); !resynced {
			return false, err
		}
	}
	if err := cfg.ConvertEncryption(ctx); err != nil { // to the configured encryption
		return false, err
	}
	// Decompress the blocks that the server's recovery would destroy. This must follow all other repairs.
	err := cfg.RepairGuard.ProtectCompressed(context.WithoutCancel(ctx))
	return err == nil, err
}

// installOpenHooks makes the last changes to the store's files before the server starts, and installs the hooks that
// run for each stream that the server opens.
func (s *Server) installOpenHooks(ctx context.Context, crashed bool) error {
	keys := s.cfg.Keys
	logs, err := keys.RaftGroups(s.cfg.DataDir)
	if err != nil && !errors.Is(err, store.ErrNoStore) {
		return fmt.Errorf("list the Raft logs: %w", err)
	}
	workarounds := workaround.FromContext(ctx)
	// Prepare lifts the limits of some streams until they are open.
	storedStreams, prepareErr := opening.Prepare(keys, s.cfg.DataDir, workarounds)
	// LogReplay makes the replay of Raft logs after a restart safe.
	s.LogReplay = replay.New(replay.Config{Server: s.NATS, Logs: logs, Log: s.cfg.Log,
		ConfigWithLimits: storedStreams.ConfigWithLimits, Crashed: crashed, Workarounds: workarounds,
		MaintainStream: func(m seam.Machine) { s.groupCommit.RefreshStream(m) }})
	// Fail stops the node, and ignores a nil error.
	s.cfg.Events.On(seam.StreamOpening, func(e seam.Event) {
		s.cfg.Fail(storedStreams.RestoreMetadata(e.Account, e.Stream))
	})
	s.cfg.Events.On(seam.StreamOpened, func(e seam.Event) {
		// This must precede FinishOpening, which restores the limits: removed messages must not count towards them.
		s.cfg.Fail(s.LogReplay.PrepareReplay(ctx, e.Account, e.Stream))
		s.cfg.RepairGuard.Recovered(e.Account, e.Stream)
		s.cfg.Fail(storedStreams.FinishOpening(s.NATS, e.Account, e.Stream))
		s.LogReplay.RewriteEmptiedBlocks(e.Account, e.Stream)
	})
	return prepareErr
}

// StartGuards starts the guards' background tasks once the server is running. ctx must be the context of tasks, and
// sys a connection in the system account. healthy reports this node's health, and peersUp which other nodes are up.
func (s *Server) StartGuards(ctx context.Context, tasks *supervisor.Group, sys *nats.Conn, healthy func() bool,
	peersUp func() map[string]bool) error {
	if err := s.groupCommit.Start(ctx, tasks.WaitGroup("group commit")); err != nil {
		return err
	}
	if err := fence.Enforce(ctx, s.NATS); err != nil { // before every handler that can delay a request
		return err
	}
	if err := snapshot.Start(ctx, tasks.WaitGroup("snapshots"), snapshot.Config{
		Server: s.NATS, Keys: s.cfg.Keys, Log: s.cfg.Log,
		Conns:  map[string]*nats.Conn{streams.AccountBus: s.conns.Bus, streams.AccountControl: s.conns.Control},
		Volume: func() space.Volume { return space.Measure(s.cfg.DataDir) },
	}); err != nil {
		return err
	}
	if err := s.CallGuard.Start(ctx, tasks.WaitGroup("JetStream calls"), sys, healthy); err != nil {
		return err
	}
	tasks.GoOrFail("probation", s.Probation.Run)
	tasks.GoOrFail("replay", func(ctx context.Context) error {
		return s.LogReplay.Run(ctx, streams.AccountBus, streams.AccountControl)
	})
	tasks.Go("clean-up of stores", s.LogReplay.CleanStores)
	tasks.GoOrFail("edit barrier", func(ctx context.Context) error {
		return edits.Run(ctx, edits.Config{Server: s.NATS, SysConn: sys, Log: s.cfg.Log, Peers: peersUp,
			Checkpoint: s.LogReplay.Checkpoint, PauseGroupCommit: s.groupCommit.Pause,
			OnMissedCheckpoint: s.Probation.OnMisorderedUpdate})
	})
	return nil
}
