package faults

import (
	"maps"
	"slices"
	"sync"

	"github.com/unibus/unibus/sut/cluster"
)

// overlapTracker tracks which faults are active at the same time.
//
// After injecting a fault, the Injector verifies that the nodes other than its victims are
// unaffected. That check must skip the victims of concurrent faults. If kill[n1] and kill[n2]
// overlap, for example, the dead n2 would otherwise be blamed on kill[n1].
type overlapTracker struct {
	mu        sync.Mutex
	unhealed  map[string]Fault            // active faults, by name
	injecting map[string][]cluster.NodeID // for each fault being injected, the victims of overlapping faults
}

// begin records that the injection of f starts. The caller must call injected when the injection
// ends.
func (o *overlapTracker) begin(f Fault) (injected func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.unhealed == nil {
		o.unhealed = map[string]Fault{}
		o.injecting = map[string][]cluster.NodeID{}
	}
	name := f.Name()
	for other, hit := range o.injecting {
		o.injecting[other] = append(hit, f.Victims()...)
	}
	o.injecting[name] = nil
	for _, other := range o.unhealed {
		o.injecting[name] = append(o.injecting[name], other.Victims()...)
	}
	o.unhealed[name] = f
	return func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		delete(o.injecting, name)
	}
}

// end records that f is no longer active.
func (o *overlapTracker) end(f Fault) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.unhealed, f.Name())
}

// victimsDuring returns the victims of the other faults that have been active at any time
// during the injection of f.
func (o *overlapTracker) victimsDuring(f Fault) []cluster.NodeID {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.injecting[f.Name()])
}

// all returns the active faults, sorted by name.
func (o *overlapTracker) all() (faults []Fault) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(o.unhealed)) {
		faults = append(faults, o.unhealed[name])
	}
	return faults
}
