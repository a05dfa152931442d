package faults

import (
	"context"
	"slices"
	"sync"

	"github.com/unibus/unibus/sut/cluster"
)

// Faults that edit a node's stored data, such as a wipe, need its daemon to be stopped. This file adds the stop and
// the restart to such a fault, so that a scenario can apply it to a node (a victim) whether or not that is running.

// offlineFault wraps a fault that edits stored data and therefore needs a stopped daemon. Inject
// first stops the victims that are running, and Heal restarts only those. A victim that was already
// down stays down.
type offlineFault struct {
	Fault // the fault that edits the data
	stop  Constructor

	mu       sync.Mutex
	combined Fault // Fault, grouped with the stop if Inject found running victims
}

// withStopFirst returns a constructor that applies stop to the running victims before it injects fault.
func withStopFirst(stop, fault Constructor) Constructor {
	return func(victims ...cluster.NodeID) Fault {
		f := fault(victims...)
		return &offlineFault{Fault: f, stop: stop, combined: f}
	}
}

// Needs lists the capabilities that a backend must have.
func (f *offlineFault) Needs() []cluster.Capability {
	return append([]cluster.Capability{cluster.CapLifecycle}, f.Fault.Needs()...)
}

func (f *offlineFault) current() Fault {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.combined
}

// remember lets the embedded fault note the cluster's state, with which its probe later compares. The method is
// optional, so the embedded interface type would hide it.
func (f *offlineFault) remember(ctx context.Context, c cluster.Cluster) error {
	return remember(ctx, c, f.Fault)
}

// Inject stops the running victims and then edits the data of all victims.
func (f *offlineFault) Inject(ctx context.Context, c cluster.Cluster) error {
	victims, err := newTarget(f.Name(), f.Victims()).nodes(c)
	if err != nil {
		return err
	}
	now, err := states(ctx, victims)
	if err != nil {
		return err
	}
	combined := f.Fault
	if up := slices.DeleteFunc(f.Victims(), func(id cluster.NodeID) bool { return !now[id].Running }); len(up) > 0 {
		// A group injects its parts in order and heals them in reverse, so the restart comes last.
		combined = Group(f.Name(), f.stop(up...), f.Fault)
	}
	f.mu.Lock()
	f.combined = combined
	f.mu.Unlock()
	return combined.Inject(ctx, c)
}

// Heal restarts the victims that Inject stopped.
func (f *offlineFault) Heal(ctx context.Context, c cluster.Cluster) error {
	return f.current().Heal(ctx, c)
}

// InForce reports whether the fault is active: the data is edited, and the daemons that Inject stopped are down.
func (f *offlineFault) InForce(ctx context.Context, c cluster.Cluster) (Observation, error) {
	return f.current().InForce(ctx, c)
}

// ProbeOthers checks that the data and the daemons of the other nodes are unaffected.
func (f *offlineFault) ProbeOthers(ctx context.Context, c cluster.Cluster,
	exclude ...cluster.NodeID) (Observation, bool, error) {
	return f.current().ProbeOthers(ctx, c, exclude...)
}
