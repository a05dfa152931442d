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

// withRemoved is a cluster together with nodes that have left it.
type withRemoved struct {
	cluster.Cluster
	removed []cluster.Node
}

// Nodes implements cluster.Cluster.
func (c withRemoved) Nodes() []cluster.Node { return slices.Concat(c.Cluster.Nodes(), c.removed) }

// healActive heals a fault. A victim that peer-remove has taken out of the cluster meanwhile stays
// down.
func (r *Run) healActive(ctx context.Context, f faults.Fault) error {
	left := except(f.Victims(), cluster.IDs(r.Cluster))
	if len(left) == 0 {
		return r.injector.Heal(ctx, f)
	}
	r.mu.Lock()
	removed := slices.DeleteFunc(slices.Clone(r.watched),
		func(n cluster.Node) bool { return !slices.Contains(left, n.ID()) })
	r.mu.Unlock()
	seen := faults.Observation{Detail: JoinIDs(left) + " has left the cluster, and stays down"}
	r.recordFault(history.StageHealing, f, seen, 0)
	if _, traits := faults.Recorded(f); len(left) < len(f.Victims()) || !traits.Has(history.FaultEndsProcess) {
		err := (&faults.Injector{Cluster: withRemoved{r.Cluster, removed}, Limits: r.Settings.Limits}).Heal(ctx, f)
		for _, n := range removed {
			err = errors.Join(err, signalAndWait(ctx, n, syscall.SIGKILL))
		}
		if err != nil {
			return err
		}
	}
	r.recordFault(history.StageHealed, f, seen, 0)
	return nil
}
