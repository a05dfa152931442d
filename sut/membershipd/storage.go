package membershipd

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/unibus/unibus/sut/base/durable"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/clock"
	"github.com/unibus/unibus/sut/membershipd/internal/diskprobe"
	"github.com/unibus/unibus/sut/membershipd/internal/leave"
	"github.com/unibus/unibus/sut/membershipd/internal/metrics"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/membershipd/internal/space"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/supervisor"
	"github.com/unibus/unibus/sut/membershipd/repair"
)

// This file holds the startup steps that concern the disk and the store; startup.go lists their order, and
// storage_tasks.go has the background tasks. A step that waits publishes its reason with guard.SetReason, and the
// health endpoints show that text. The steps run before this node's server starts, so they reach the other nodes
// through a streams.Connector.

// storage is the part of a node that protects its store from corruption, from a disk that fails or fills up, and from
// a wrong clock, which would expire messages early.
type storage struct {
	cfg       Config
	log       *slog.Logger
	evaluator *nodeHealth // evaluates the node's health
	metrics   *metrics.Counters

	clusterSize func() int

	disk    *diskprobe.Probe // writes a file regularly, to detect a disk that hangs or fails
	guard   *repair.Guard    // verifies and repairs the store's files
	clocks  *clock.Monitor   // compares the clock with the other nodes' clocks
	absence space.ReturnGate // delays the start while the disk is too full

	unservedStreams []string  // streams in the data directory that the node does not serve
	lastAliveAt     time.Time // when the node was last up before this start

	now    func() time.Time // the clock to compare with other nodes
	volume func(dir string) space.Volume
}

func newStorage(cfg Config, log *slog.Logger, eval *nodeHealth, counters *metrics.Counters, sup *supervisor.Supervisor,
	clusterSize func() int) *storage {
	s := &storage{cfg: cfg, log: log, evaluator: eval, metrics: counters, disk: diskprobe.New(cfg.DataDir, log),
		clusterSize: clusterSize, now: time.Now, volume: space.Measure}
	s.unservedStreams, _ = foreignStreams(cfg.DataDir)
	s.clocks = clock.New(clock.Config{
		Name: cfg.Name, DataDir: cfg.DataDir, OnClock: cfg.OnClock, ClusterSize: clusterSize,
		Now: func() time.Time { return s.now() }, Fatal: sup.Failed(),
	}, log)
	s.guard = repair.New(repair.Config{
		Name: cfg.Name, DataDir: cfg.DataDir, Policy: cfg.OnCorruption, Keys: cfg.Encryption.keys(),
		ClusterSize: clusterSize, Fatal: sup.Failed(), Fail: sup.Fail,
		Ready:     func() bool { return !eval.stopping.Load() && eval.ready() },
		ScrubRate: cfg.ScrubRate, ScrubInterval: cfg.ScrubInterval,
	}, log)
	return s
}

// fillHealthFacts fills in the health facts about the disk and the store.
func (s *storage) fillHealthFacts(f *health.Facts) {
	f.Sync = s.cfg.Sync
	f.DiskAge, f.DiskError = s.disk.Facts()
	f.Store, f.Losses = s.guard.Reason(), len(s.guard.Status().Lost)
}

// checkEncryptionKeys fails if the store is encrypted and the configured keys cannot decrypt it.
func (s *storage) checkEncryptionKeys(context.Context) error {
	return explainKeyError(s.cfg.Encryption.keys().Unlock(s.cfg.DataDir))
}

// checkVolume refuses to create a store on a volume so small that the node's own files would fill it. An existing
// store may start on a volume of any size.
func (s *storage) checkVolume(context.Context) error {
	fresh, err := storeIsNew(s.cfg.DataDir)
	if size := s.volume(s.cfg.DataDir).Size; fresh && size > 0 && size < space.MinSize {
		return fmt.Errorf("%w: the volume of --data-dir %s has %d MiB: a new node needs at least %d MiB of disk space",
			ErrConfig, s.cfg.DataDir, size>>20, space.MinSize>>20)
	}
	return err
}

// readLastAlive reads when the node was last up from the disk probe's file. It must run before the probe starts,
// because the probe overwrites that file.
func (s *storage) readLastAlive(context.Context) (err error) {
	s.lastAliveAt, err = diskprobe.LastAlive(s.cfg.DataDir)
	return err
}

// refuseIfRemoved keeps a node that was removed from its cluster from starting. It blocks until ctx ends, so that the
// health endpoints can report the reason.
func (s *storage) refuseIfRemoved(ctx context.Context) error {
	removed, err := leave.WasRemoved(s.cfg.DataDir)
	if !removed && err == nil {
		return nil
	}
	s.log.Error("this node was removed from the cluster and does not start")
	s.guard.SetReason("this node was removed from the cluster: stop its service, or move " + s.cfg.DataDir +
		" away to let it join as a new node")
	s.evaluator.Kick() // update the health endpoints now
	<-ctx.Done()
	return cmp.Or(err, errInterrupted)
}

// waitForDisk waits until the disk probe succeeds.
func (s *storage) waitForDisk(ctx context.Context) error {
	if !s.disk.Wait(ctx) {
		return errInterrupted
	}
	// Make the probe file's directory entry durable, because the next start reads from that file when the node was
	// last up.
	if err := durable.SyncDir(s.cfg.DataDir); err != nil {
		s.log.Warn("cannot sync the data directory", "error", err)
	}
	return nil
}

// waitForClock waits until the clock is plausible, given when the node was last up and what its peers' clocks show.
func (s *storage) waitForClock(ctx context.Context, peers streams.Connector) error {
	return errUnlessCompleted(s.clocks.WaitUntilRight(ctx, s.lastAliveAt, peers, s.guard.SetReason))
}

// noteStreams records which streams the store has, before the server creates the missing ones again.
func (s *storage) noteStreams(context.Context) error { return s.guard.NoteStreams() }

// resyncStreams fetches from the other nodes the messages that this node may have expired while its clock was wrong.
// It does nothing unless an earlier run left a note about a wrong clock. It reports whether the server may start.
func (s *storage) resyncStreams(ctx context.Context, peers streams.Connector) (bool, error) {
	wasWrong, err := s.clocks.WasWrong()
	// To show that the harness detects bugs, a test build can contain one on purpose (mutant.Planted). The bug
	// ForgottenKept skips this resync. A release has none.
	if err != nil || !wasWrong || mutant.Planted == mutant.ForgottenKept {
		return err == nil, err
	}
	complete, err := s.guard.Resync(ctx, peers)
	if err != nil || ctx.Err() != nil {
		return false, err
	}
	if !complete {
		return true, nil // keep the note, so that the next start tries again
	}
	err = s.clocks.ClearNote()
	return err == nil, err
}
