package repair

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/streams"
	"github.com/unibus/unibus/sut/store"
)

// firstPatience is short because the first question may leave before the routes are there.
const firstPatience = 100 * time.Millisecond

// raftLogs is a node's answer about all its Raft logs.
type raftLogs struct {
	Members []string                  `json:"members,omitempty"` // the [store.PeerID] of each node that it knows
	Ends    map[string]store.Position `json:"ends,omitempty"`    // by name, without the empty logs
	// Reaches names the running nodes to which the node has a route. Only a node that has caught up with a meta leader
	// fills it in, and earlier releases never do.
	Reaches []string `json:"reaches,omitempty"`
}

// followsMetaLeader reports whether the answering node is part of a running cluster. Such a node has a route to at
// least one other node, because a meta leader needs a majority.
func (l raftLogs) followsMetaLeader() bool { return len(l.Reaches) > 0 }

// WaitUntilReplicated holds back a node that has lost its disk. It returns false if ctx ended first.
//
// The node may have acknowledged entries that only one other node has now. nats-server counts its votes
// again as soon as it has got any entry back. It could then elect a node that lacks the entries, and that
// leader would delete them everywhere. So it waits until the other nodes have caught up with each other.
//
// The wait has no timeout, because time does not show where those entries are. Only [PolicySalvage] skips it. In a
// cluster of three with another node down, no group could elect a leader with this node's empty log anyway.
func (g *Guard) WaitUntilReplicated(ctx context.Context, connect streams.Connector) (bool, error) {
	if g.cfg.Policy == PolicySalvage {
		return true, nil
	}
	peers := g.others(connect)
	defer peers.close()
	defer g.SetReason("")
	var goal map[string]store.Position
	for patience := firstPatience; ctx.Err() == nil; patience = min(2*patience, askWithin) {
		round, cancel := context.WithTimeout(ctx, patience)
		said, err := peers.ask(round, question{AllLogs: true}, g.isNewTo)
		why := fmt.Sprintf("%d of %d other nodes answer", len(said), peers.size-1)
		if len(said) >= peers.size-1 || g.silentNodesAreAway(said, peers.size) {
			if goal == nil {
				goal = longest(said)
			}
			why = behind(said, goal)
		}
		if err != nil || why == "" || slices.ContainsFunc(said, g.isNewTo) {
			cancel()
			return err == nil, err
		}
		g.SetReason("this node's disk is empty, and its votes could lose acknowledged writes: " + why)
		<-round.Done()
		cancel()
	}
	return false, nil
}

// silentNodesAreAway reports whether a majority of the cluster is running, and reaches none of the nodes that have not
// answered. The answers are then enough. If a Raft group has a quorum among the nodes that have answered, one of them
// has each committed entry. Any other group has no leader, and so cannot fill this node's log, until a node returns.
func (g *Guard) silentNodesAreAway(said []answer, size int) bool {
	heard := map[string]bool{g.cfg.Name: true}
	for _, a := range said {
		heard[a.Node] = true
	}
	running := 0
	for _, a := range said {
		if slices.ContainsFunc(a.Reaches, func(node string) bool { return !heard[node] }) {
			return false
		}
		if a.followsMetaLeader() {
			running++
		}
	}
	return running > size/2
}

// isNewTo reports whether another node has a store that does not know this node. A new member has
// acknowledged nothing.
func (g *Guard) isNewTo(a answer) bool {
	return len(a.Members) > 0 && !slices.Contains(a.Members, store.PeerID(g.cfg.Name))
}

// longest returns where the longest copy of each Raft log ends.
func longest(said []answer) map[string]store.Position {
	ends := map[string]store.Position{}
	for _, a := range said {
		for name, end := range a.Ends {
			if end.Covers(ends[name]) {
				ends[name] = end
			}
		}
	}
	return ends
}

// behind describes a Raft log that has not reached the goal, or returns "". nats-server does not count
// the votes of an empty log, so that does no harm.
func behind(said []answer, goal map[string]store.Position) string {
	for _, a := range said {
		for _, name := range slices.Sorted(maps.Keys(a.Ends)) {
			if !a.Ends[name].Covers(goal[name]) {
				return fmt.Sprintf("%s has not caught up in the Raft group %s", a.Node, name)
			}
		}
	}
	return ""
}

// raftLogs reads the files. It leaves out a log that it cannot read: its stream may just have been deleted.
func (g *Guard) raftLogs(ctx context.Context) raftLogs {
	all := raftLogs{Ends: map[string]store.Position{}}
	all.Members, _, _ = store.Peers(g.cfg.DataDir)
	logs, _ := g.logs()
	srv := g.server.Load()
	assigned := g.assignedGroups(srv)
	if assigned != nil {
		for _, route := range streams.Routes(srv) {
			if streams.ValidName(route.RemoteName) { // a node that only waits, like the one that asks, has no such name
				all.Reaches = append(all.Reaches, route.RemoteName)
			}
		}
	}
	for _, l := range logs {
		// A crash can leave the log of a removed replica behind. It would never catch up.
		if assigned != nil && !assigned[l.Name] {
			continue
		}
		if end, err := l.End(ctx); err == nil && end.Index > 0 {
			all.Ends[l.Name] = end
		}
	}
	return all
}

// assignedGroups returns the names of the Raft groups that this node belongs to. It returns nil unless the node has
// caught up with a meta leader, and so knows the current assignments. srv may be nil.
func (g *Guard) assignedGroups(srv *server.Server) map[string]bool {
	if srv == nil {
		return nil
	}
	js := seam.JetStreamOf(srv)
	if js == nil {
		return nil
	}
	if meta := js.Meta(); meta.Node == nil || meta.Node.Leaderless() || !meta.Running || !meta.CaughtUp() {
		return nil
	}
	groups := map[string]bool{streams.MetaGroup: true}
	for _, a := range js.Assets() {
		groups[a.Group] = slices.Contains(a.Peers, g.peerID)
	}
	return groups
}
