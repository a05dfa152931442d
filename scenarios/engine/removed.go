package engine

import (
	"context"
	"errors"
	"slices"
	"syscall"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/cluster"
)

// A fault's victims are the nodes that it hits, and to heal a fault is to end it, for example by restarting a
// killed node. This file handles a victim that left the cluster while its fault was active. r.watched lists every
// node that has been a member, including removed ones.

// withRemoved is a view of a cluster whose Nodes method also returns nodes that have been removed from it.
type withRemoved struct {
	cluster.Cluster
	removed []cluster.Node
}

// Nodes implements cluster.Cluster.
func (c withRemoved) Nodes() []cluster.Node { return slices.Concat(c.Cluster.Nodes(), c.removed) }

// healActive heals a fault, allowing for victims that a peer-remove has taken out of the cluster in the meantime.
// Such nodes must stay down.
//
// If the fault terminated its victims and all of them have been removed, there is nothing to undo. Otherwise the
// fault is healed on a view of the cluster that includes the removed nodes, which are then killed.
func (r *Run) healActive(ctx context.Context, f faults.Fault) error {
	removedIDs := except(f.Victims(), cluster.IDs(r.Cluster))
	if len(removedIDs) == 0 {
		return r.injector.Heal(ctx, f)
	}
	r.mu.Lock()
	removed := slices.DeleteFunc(slices.Clone(r.watched),
		func(n cluster.Node) bool { return !slices.Contains(removedIDs, n.ID()) })
	r.mu.Unlock()
	observation := faults.Observation{Detail: JoinIDs(removedIDs) + " has left the cluster, and stays down"}
	r.recordFault(history.StageHealing, f, observation, 0)
	_, traits := faults.Recorded(f)
	needsHealing := len(removedIDs) < len(f.Victims()) || !traits.Has(history.FaultEndsProcess)
	if needsHealing {
		// This injector records nothing; the stages are recorded here instead.
		view := withRemoved{Cluster: r.Cluster, removed: removed}
		err := (&faults.Injector{Cluster: view, Limits: r.Settings.Limits}).Heal(ctx, f)
		for _, n := range removed {
			err = errors.Join(err, signalAndWait(ctx, n, syscall.SIGKILL))
		}
		if err != nil {
			return err
		}
	}
	r.recordFault(history.StageHealed, f, observation, 0)
	return nil
}
