package replicas

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	stored "github.com/unibus/unibus/scenarios/internal/base/replicas"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/observe"
	"github.com/unibus/unibus/sut/store"
)

// copyAttempts limits the attempts to copy and read a running node's store. An attempt can fail
// because the node removes a file during the copy.
const copyAttempts = 5

// VerifyChecksums returns a step that records the replicas with bad checksums, on every node that
// was hit by a fault that loses data.
//
// Run it before the final steps of a run. They drain work queues and wait for short-lived messages
// to expire, which would remove the damaged records.
func VerifyChecksums() engine.Step {
	return engine.Do("verify the checksums of damaged nodes", func(ctx context.Context, r *engine.Run) error {
		var faults []history.FaultRun
		r.Rec.Last(func(h *history.History) { faults = history.Faults(h) })
		for _, n := range r.Cluster.Nodes() {
			if slices.ContainsFunc(faults, func(f history.FaultRun) bool {
				return f.Traits.Has(history.FaultLosesData) && slices.Contains(f.Nodes, string(n.ID()))
			}) {
				recordDamaged(ctx, r, n)
			}
		}
		return nil
	})
}

// recordDamaged adds the node's replicas that have bad records to the history.
func recordDamaged(ctx context.Context, r *engine.Run, n cluster.Node) {
	found, err := readRunningStore(ctx, n)
	for i := 1; i < copyAttempts && err != nil; i++ {
		found, err = readRunningStore(ctx, n)
	}
	if err != nil && !errors.Is(err, store.ErrNoStore) {
		r.Note("cannot read the files of a running node", err.Error(), n.ID())
		r.NotExamined(fmt.Sprintf("The files of %s before the end of the run: they could not be read.", n.ID()))
	}
	for _, replica := range found {
		if replica.BadRecords > 0 {
			replica.Target = observe.InDomain(replica.Target, observe.Domain(r.Scenario.Topology, n.ID()))
			r.Rec.Replica(replica)
		}
	}
}

// readRunningStore copies a running node's store to a temporary directory and reads the replicas
// from the copy.
func readRunningStore(ctx context.Context, n cluster.Node) (_ []history.Replica, err error) {
	storage, ok := n.(cluster.Storage)
	if !ok {
		return nil, store.ErrNoStore
	}
	dir, err := os.MkdirTemp("", "unibus-stores-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if err := storage.CopyStore(ctx, dir); err != nil {
		return nil, err
	}
	return stored.Read(ctx, dir, string(n.ID()))
}
