package membershipd

import (
	"context"
	"errors"
	"syscall"

	"github.com/unibus/unibus/sut/membershipd/internal/descriptors"
	"github.com/unibus/unibus/sut/membershipd/internal/embedded"
	"github.com/unibus/unibus/sut/membershipd/internal/space"
	"github.com/unibus/unibus/sut/membershipd/internal/supervisor"
	"github.com/unibus/unibus/sut/membershipd/streams"
)

func (s *storage) spaceConfig() space.Config {
	return space.Config{Node: s.cfg.Name, Store: storeDir(s.cfg.DataDir), ClusterSize: s.clusterSize,
		Volume: func() space.Volume { return s.volume(s.cfg.DataDir) }}
}

// waitForRoom delays the start while the node has stepped out for lack of disk space; see package space.
func (s *storage) waitForRoom(ctx context.Context, peers streams.Connector) error {
	return s.absence.Wait(ctx, s.spaceConfig(), peers, s.guard.SetReason)
}

// causedByFullDisk reports whether a running node's failure was caused by a lack of disk space. The server's errors do
// not always give the cause, so a storage error counts if the volume is exhausted.
func (s *storage) causedByFullDisk(err error) bool {
	isStorageError := errors.Is(err, embedded.ErrFailed) || errors.Is(err, ErrJetStreamLost) ||
		errors.Is(err, syscall.ENOSPC)
	return isStorageError && s.volume(s.cfg.DataDir).Exhausted()
}

func (s *storage) newBudget(r *running) *space.Budget {
	return space.New(s.spaceConfig(), space.Server{
		NoDescriptors:  func() bool { return !descriptors.ReplicaFits(r.server.Stores) },
		FewDescriptors: descriptors.Scarce,
		Streams:        r.server.Calls.BudgetStreams,
		CaughtUp: func() bool {
			data := r.census.Facts()
			return data.Examined && data.Behind.Count == 0
		},
	})
}

// startBudget starts enforcing the disk budget. When space runs short, the server refuses users' writes, or the node
// steps out (stops its server until there is room).
func startBudget(_ context.Context, tasks *supervisor.Group, r *running) error {
	if err := r.server.Calls.EnforceBudget(streams.AccountBus, r.budget); err != nil {
		return err
	}
	tasks.GoOrFail("disk budget", func(ctx context.Context) error { return r.budget.Run(ctx, r.Control) })
	return nil
}
