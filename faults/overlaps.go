package faults

import (
	"maps"
	"slices"
	"sync"

	"github.com/unibus/unibus/sut/cluster"
)

// overlaps knows which nodes other faults have hit while a fault was being injected. A probe of the
// other nodes leaves these out, or it would blame the wrong fault.
type overlaps struct {
	mu        sync.Mutex
	unhealed  map[string]Fault            // by name
	injecting map[string][]cluster.NodeID // victims of the other faults since then
}

// begin notes the start of an injection. The result notes its end.
func (o *overlaps) begin(f Fault) (injected func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.unhealed == nil {
		o.unhealed, o.injecting = map[string]Fault{}, map[string][]cluster.NodeID{}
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

// end notes that a fault is over.
func (o *overlaps) end(f Fault) {
	o.mu.Lock()
	defer o.mu.Unlock()
	delete(o.unhealed, f.Name())
}

// with lists the victims of the faults that overlap the injection of f.
func (o *overlaps) with(f Fault) []cluster.NodeID {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.injecting[f.Name()])
}

// all lists the faults that are not over, in the order of their names.
func (o *overlaps) all() (faults []Fault) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(o.unhealed)) {
		faults = append(faults, o.unhealed[name])
	}
	return faults
}
