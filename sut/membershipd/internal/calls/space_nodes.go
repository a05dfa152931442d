package calls

import (
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/space"
)

// This file tells the disk budget (package space) where streams have their replicas. The budget needs that to charge a
// publish to the right nodes, and to decide whether a node that is short of space may stop. A stream is fragile if it
// loses its quorum when one node stops, and vital if it must stay available even then.

// nodesOf converts Raft peer IDs to node names.
func nodesOf(js *seam.Assigner, peers []string) (nodes space.Nodes) {
	for _, id := range peers {
		nodes = append(nodes, js.NodeName(id))
	}
	return nodes
}

// cacheNodes records which nodes have a stream's replicas, so that publishes can be charged to them. It runs when this
// node becomes the stream leader, because a publish must not wait for the lock on the meta group's assignments.
func (g *Guard) cacheNodes(name streamName) {
	if js, s := g.assignments(), g.streamFor(name); js != nil && s != nil {
		var peers []string
		js.WithAssignment(name.Account, name.Stream, func(a seam.Assignment) { peers = a.Peers })
		s.nodes.Store(new(nodesOf(js, peers)))
	}
}

// BudgetStreams lists all streams in the cluster for the disk budget. It fills in the size of each local file-backed
// stream that is fragile, meaning that it has fewer than three replicas. It also refreshes the cached nodes of the
// local streams, because replicas can move. Call it only after [Guard.EnforceBudget] has set the budget.
func (g *Guard) BudgetStreams() (streams []space.Stream) {
	js := g.assigner.Load()
	if js == nil {
		return nil // the server is shutting down
	}
	for _, asset := range js.Assets() {
		if asset.Consumer != nil {
			break // Assets lists all streams before the consumers
		}
		nodes := nodesOf(js, asset.Peers)
		// The budget covers one account. The streams of all other accounts must stay available.
		entry := space.Stream{Account: asset.Account, Name: asset.Stream, Nodes: nodes,
			Vital: asset.Account != g.budget.Load().account}
		g.mu.Lock()
		local := g.streams[streamName{asset.Account, asset.Stream}]
		g.mu.Unlock()
		if local != nil && local.opened.Load() && slices.Contains(nodes, g.srv.Name()) {
			local.nodes.Store(&nodes)
			switch {
			case local.store.Type() == server.MemoryStorage: // stopping the node would lose a sole replica
				entry.Vital = entry.Vital || len(nodes) == 1
			case entry.NeedsAllNodes():
				entry.Bytes = int64(local.state().Bytes)
			}
		}
		streams = append(streams, entry)
	}
	return streams
}
