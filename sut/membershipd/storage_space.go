package membershipd

import (
	"context"
	"errors"
	"syscall"

	"github.com/unibus/unibus/sut/membershipd/internal/descriptors"
	"github.com/unibus/unibus/sut/membershipd/internal/embedded"
	"github.com/unibus/unibus/sut/membershipd/internal/space"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/membershipd/internal/supervisor"
)

// This file connects a node to package space, which keeps disks from filling up. A space.Budget estimates the free
// space of every node's disk. When space runs short, users' writes are refused, or the node "steps out": it stops its
// server until there is room.

func (s *storage) spaceConfig() space.Config {
	return space.Config{Node: s.cfg.Name, Store: storeDir(s.cfg.DataDir), ClusterSize: s.clusterSize,
		Volume: func() space.Volume { return s.volume(s.cfg.DataDir) }}
}

// waitForDiskSpace delays the start while the node has stepped out for lack of disk space; see package space.
func (s *storage) waitForDiskSpace(ctx context.Context, peers streams.Connector) error {
	return s.absence.Wait(ctx, s.spaceConfig(), peers, s.guard.SetReason)
}

// causedByFullDisk reports whether a running node's failure was caused by a lack of disk space. The server's errors do
// not always give the cause, so a storage error counts if the volume is exhausted.
func (s *storage) causedByFullDisk(err error) bool {
	isStorageError := errors.Is(err, embedded.ErrFailed) || errors.Is(err, ErrJetStreamLost) ||
		errors.Is(err, syscall.ENOSPC)
	return isStorageError && s.volume(s.cfg.DataDir).Exhausted()
}

// newBudget returns a disk budget that queries the running node r.
func (s *storage) newBudget(r *runningParts) *space.Budget {
	return space.New(s.spaceConfig(), space.Server{
		// NoDescriptors and FewDescriptors report a shortage of file descriptors for another replica.
		NoDescriptors:  func() bool { return !descriptors.ReplicaFits(r.server.NumStores) },
		FewDescriptors: descriptors.Scarce,
		Streams:        r.server.CallGuard.BudgetStreams,
		// CaughtUp reports whether the census has examined this node's replicas, and found none that is behind.
		CaughtUp: func() bool {
			replicas := r.census.Facts()
			return replicas.Examined && replicas.Behind.Count == 0
		},
	})
}

// startBudget starts enforcing the disk budget.
func startBudget(_ context.Context, tasks *supervisor.Group, r *runningParts) error {
	// Calls intercepts JetStream requests. EnforceBudget makes it enforce the budget on the file storage of the users'
	// account.
	if err := r.server.CallGuard.EnforceBudget(streams.AccountBus, r.budget); err != nil {
		return err
	}
	tasks.GoOrFail("disk budget", func(ctx context.Context) error { return r.budget.Run(ctx, r.Control) })
	return nil
}
