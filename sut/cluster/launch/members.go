package launch

import (
	"slices"
	"sync"

	"github.com/unibus/unibus/sut/cluster"
)

// Members are the nodes of a cluster. Backends embed them to implement [cluster.Resizable].
type Members struct {
	all []cluster.Node // with spare ones

	mu  sync.Mutex
	now []cluster.Node
}

var _ cluster.Resizable = (*Members)(nil)

// SetLayout sets all nodes, in the order of [cluster.Topology.Nodes].
func (m *Members) SetLayout(t cluster.Topology, all []cluster.Node) {
	m.all = all
	m.SetMembers(t.Members()...)
}

// Nodes implements cluster.Cluster.
func (m *Members) Nodes() []cluster.Node {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.now
}

// SetMembers implements cluster.Resizable.
func (m *Members) SetMembers(ids ...cluster.NodeID) {
	var now []cluster.Node
	for _, n := range m.all {
		if slices.Contains(ids, n.ID()) {
			now = append(now, n)
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.now = now
}
