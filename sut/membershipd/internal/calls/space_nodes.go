package calls

import (
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/space"
)

// nodesOf converts Raft peer IDs to node names.
func nodesOf(js *seam.Assigner, peers []string) (nodes space.Nodes) {
	for _, id := range peers {
		nodes = append(nodes, js.NodeName(id))
	}
	return nodes
}

// cacheNodes records which nodes have a stream's replicas, for chargePublishes. It runs when this node
// becomes the leader, because a publish must not wait for the lock on the assignments.
func (g *Guard) cacheNodes(name streamName) {
	if js, s := g.assignments(), g.streamFor(name); js != nil && s != nil {
		var peers []string
		js.WithAssignment(name.Account, name.Stream, func(a seam.Assignment) { peers = a.Peers })
		s.nodes.Store(new(nodesOf(js, peers)))
	}
}

// Streams lists all streams in the cluster for the disk budget. It fills in the size of each local
// file-backed stream that has fewer than three replicas. It also refreshes the cached nodes of the
// local streams, because replicas can move. Call it after Spend.
func (g *Guard) Streams() (streams []space.Stream) {
	js := g.assigner.Load()
	if js == nil {
		return nil // the server is shutting down
	}
	for _, a := range js.Assets() {
		if a.Consumer != nil {
			break // Assets lists all streams before the consumers
		}
		nodes := nodesOf(js, a.Peers)
		listed := space.Stream{Account: a.Account, Name: a.Stream, Nodes: nodes,
			Vital: a.Account != g.budget.Load().account}
		g.mu.Lock()
		s := g.streams[streamName{a.Account, a.Stream}]
		g.mu.Unlock()
		if s != nil && s.opened.Load() && slices.Contains(nodes, g.srv.Name()) {
			s.nodes.Store(&nodes)
			switch {
			case s.store.Type() == server.MemoryStorage: // stopping the node would lose a sole replica
				listed.Vital = listed.Vital || len(nodes) == 1
			case listed.NeedsAllNodes():
				listed.Bytes = int64(s.state().Bytes)
			}
		}
		streams = append(streams, listed)
	}
	return streams
}
