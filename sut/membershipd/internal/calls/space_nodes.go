package calls

import (
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/space"
)

func nodesOf(js *seam.Assigner, peers []string) (nodes space.Nodes) {
	for _, id := range peers {
		nodes = append(nodes, js.NodeName(id))
	}
	return nodes
}

// locate notes the nodes of a stream before it takes messages. A publish must not wait for the lock of the assignments.
func (g *Guard) locate(name streamName) {
	if js, s := g.assignments(), g.watch(name); js != nil && s != nil {
		var peers []string
		js.With(name.Account, name.Stream, func(a seam.Assignment) { peers = a.Peers })
		s.nodes.Store(new(nodesOf(js, peers)))
	}
}

// Streams lists those of the cluster for the budget, with the sizes of the fragile ones. It also notes the nodes of
// this node's streams again, because they can move. Call it after Spend.
func (g *Guard) Streams() (all []space.Stream) {
	js := g.assigner.Load()
	if js == nil {
		return nil // the server stops
	}
	for _, a := range js.Assets() {
		if a.Consumer != nil {
			break
		}
		nodes := nodesOf(js, a.Peers)
		listed := space.Stream{Account: a.Account, Name: a.Stream, Nodes: nodes,
			Vital: a.Account != g.spending.Load().account}
		g.mu.Lock()
		s := g.streams[streamName{a.Account, a.Stream}]
		g.mu.Unlock()
		if s != nil && s.opened.Load() && slices.Contains(nodes, g.srv.Name()) {
			s.nodes.Store(&nodes)
			switch {
			case s.store.Type() == server.MemoryStorage: // a stop would lose the only copy
				listed.Vital = listed.Vital || len(nodes) == 1
			case listed.Fragile():
				listed.Bytes = int64(s.state().Bytes)
			}
		}
		all = append(all, listed)
	}
	return all
}
