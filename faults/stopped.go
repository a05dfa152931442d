package faults

import (
	"context"
	"slices"
	"sync"

	"github.com/unibus/unibus/sut/cluster"
)

// onStopped is a fault on stored data. It first ends those victims that run, and healing starts
// them.
type onStopped struct {
	Fault // on the data
	stop  Constructor

	mu    sync.Mutex
	whole Fault // with the stop, once Inject has found running victims
}

func afterStop(stop, fault Constructor) Constructor {
	return func(victims ...cluster.NodeID) Fault {
		f := fault(victims...)
		return &onStopped{Fault: f, stop: stop, whole: f}
	}
}

// Needs lists the capabilities that a backend must have.
func (f *onStopped) Needs() []cluster.Capability {
	return append([]cluster.Capability{cluster.CapLifecycle}, f.Fault.Needs()...)
}

func (f *onStopped) current() Fault {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.whole
}

func (f *onStopped) remember(ctx context.Context, c cluster.Cluster) error {
	return remember(ctx, c, f.Fault)
}

// Inject ends the victims that run, and then hits the data of all.
func (f *onStopped) Inject(ctx context.Context, c cluster.Cluster) error {
	victims, err := newTarget(f.Name(), f.Victims()).nodes(c)
	if err != nil {
		return err
	}
	now, err := states(ctx, victims)
	if err != nil {
		return err
	}
	whole := f.Fault
	if up := slices.DeleteFunc(f.Victims(), func(id cluster.NodeID) bool { return !now[id].Running }); len(up) > 0 {
		whole = Group(f.Name(), f.stop(up...), f.Fault)
	}
	f.mu.Lock()
	f.whole = whole
	f.mu.Unlock()
	return whole.Inject(ctx, c)
}

// Heal starts the victims that Inject has ended.
func (f *onStopped) Heal(ctx context.Context, c cluster.Cluster) error {
	return f.current().Heal(ctx, c)
}

// InForce probes the data, and the daemons that Inject has ended.
func (f *onStopped) InForce(ctx context.Context, c cluster.Cluster) (Observation, error) {
	return f.current().InForce(ctx, c)
}

// ProbeOthers probes the data and the daemons of the other nodes.
func (f *onStopped) ProbeOthers(ctx context.Context, c cluster.Cluster,
	exclude ...cluster.NodeID) (Observation, bool, error) {
	return f.current().ProbeOthers(ctx, c, exclude...)
}
