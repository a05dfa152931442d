package membershipd

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/unibus/unibus/sut/membershipd/clock"
	"github.com/unibus/unibus/sut/membershipd/durable"
	"github.com/unibus/unibus/sut/membershipd/health"
	"github.com/unibus/unibus/sut/membershipd/internal/diskprobe"
	"github.com/unibus/unibus/sut/membershipd/internal/leave"
	"github.com/unibus/unibus/sut/membershipd/internal/metrics"
	"github.com/unibus/unibus/sut/membershipd/internal/mutant"
	"github.com/unibus/unibus/sut/membershipd/internal/space"
	"github.com/unibus/unibus/sut/membershipd/internal/supervisor"
	"github.com/unibus/unibus/sut/membershipd/repair"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

// storage protects the node's store from damage, from a disk that fails or fills, and from a clock that would expire
// messages early.
type storage struct {
	cfg     Config
	log     *slog.Logger
	eval    *verdict
	metrics *metrics.Counters

	clusterSize func() int

	disk    *diskprobe.Probe
	guard   *repair.Guard
	clocks  *clock.Monitor
	absence space.Absence

	foreign   []string  // streams in the data directory that the node does not serve
	lastAlive time.Time // when the node was last up before this start

	now    func() time.Time // the clock to compare with other nodes
	volume func(dir string) space.Volume
}

func newStorage(cfg Config, log *slog.Logger, eval *verdict, counters *metrics.Counters, sup *supervisor.Supervisor,
	clusterSize func() int) *storage {
	s := &storage{cfg: cfg, log: log, eval: eval, metrics: counters, disk: diskprobe.New(cfg.DataDir, log),
		clusterSize: clusterSize, now: time.Now, volume: space.Measure}
	s.foreign, _ = foreignStreams(cfg.DataDir)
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

func (s *storage) describe(f *health.Facts) {
	f.Sync = s.cfg.Sync
	f.DiskAge, f.DiskError = s.disk.Facts()
	f.Store, f.Losses = s.guard.Reason(), len(s.guard.Status().Lost)
}

func (s *storage) unlock(context.Context) error {
	return adviseOnKeys(s.cfg.Encryption.keys().Unlock(s.cfg.DataDir))
}

// checkVolume refuses to begin a store on a volume that the node would fill by itself. An existing store starts on any.
func (s *storage) checkVolume(context.Context) error {
	fresh, err := storeIsNew(s.cfg.DataDir)
	if size := s.volume(s.cfg.DataDir).Size; fresh && size > 0 && size < space.MinSize {
		return fmt.Errorf("%w: the volume of --data-dir %s has %d MiB: a new node needs at least %d MiB of disk space",
			ErrConfig, s.cfg.DataDir, size>>20, space.MinSize>>20)
	}
	return err
}

// readLastAlive must run before the disk probe writes.
func (s *storage) readLastAlive(context.Context) (err error) {
	s.lastAlive, err = diskprobe.LastAlive(s.cfg.DataDir)
	return err
}

// refuseIfRemoved holds a node that has left its cluster until ctx ends. Its health endpoints say why.
func (s *storage) refuseIfRemoved(ctx context.Context) error {
	removed, err := leave.WasRemoved(s.cfg.DataDir)
	if !removed && err == nil {
		return nil
	}
	s.log.Error("this node was removed from the cluster and does not start")
	s.guard.SetReason("this node was removed from the cluster: stop its service, or move " + s.cfg.DataDir +
		" away to let it join as a new node")
	s.eval.Kick()
	<-ctx.Done()
	return cmp.Or(err, errInterrupted)
}

func (s *storage) waitForDisk(ctx context.Context) error {
	if !s.disk.Wait(ctx) {
		return errInterrupted
	}
	if err := durable.SyncDir(s.cfg.DataDir); err != nil { // the probe's file tells when this node was last up
		s.log.Warn("cannot sync the data directory", "error", err)
	}
	return nil
}

func (s *storage) waitForClock(ctx context.Context, peers streams.Connector) error {
	return waited(s.clocks.WaitUntilRight(ctx, s.lastAlive, peers, s.guard.SetReason))
}

// resyncStreams fetches again what this node may have deleted while its clock was wrong. It returns
// true when the server may start.
func (s *storage) resyncStreams(ctx context.Context, peers streams.Connector) (bool, error) {
	left, err := s.clocks.WasWrong()
	if err != nil || !left || mutant.Planted == mutant.ForgottenKept {
		return err == nil, err
	}
	whole, err := s.guard.Resync(ctx, peers)
	if err != nil || ctx.Err() != nil {
		return false, err
	}
	if !whole {
		return true, nil // keep the note for the next start
	}
	err = s.clocks.ClearNote()
	return err == nil, err
}
