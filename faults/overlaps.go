package faults

import (
	"slices"
	"sync"

	"github.com/unibus/unibus/sut/cluster"
)

// overlaps knows which nodes other faults have hit while a fault was being injected. A probe of the
// other nodes leaves these out, or it would blame the wrong fault.
type overlaps struct {
	mu        sync.Mutex
	unhealed  map[string][]cluster.NodeID // victims, by the fault's name
	injecting map[string][]cluster.NodeID // victims of the other faults since then
}

// begin notes the start of an injection. The result notes its end.
func (o *overlaps) begin(f Fault) (injected func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.unhealed == nil {
		o.unhealed, o.injecting = map[string][]cluster.NodeID{}, map[string][]cluster.NodeID{}
	}
	name := f.Name()
	for other, hit := range o.injecting {
		o.injecting[other] = append(hit, f.Victims()...)
	}
	o.injecting[name] = nil
	for _, hit := range o.unhealed {
		o.injecting[name] = append(o.injecting[name], hit...)
	}
	o.unhealed[name] = f.Victims()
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
