package repair

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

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
	// PeerSets has the members of the cluster's Raft groups, as peer IDs and each set once. It comes with Reaches.
	PeerSets [][]string `json:"peer_sets,omitempty"`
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
		why := fmt.Sprintf("%d of %d other nodes answered", len(said), peers.size-1)
		if len(said) >= peers.size-1 || g.silentNodesAreAway(said, peers.size) && g.quorumsHaveAnswered(said) {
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
// answered.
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

// quorumsHaveAnswered reports whether each Raft group of this node has a quorum among the nodes that have answered. One
// of them then has each committed entry.
//
// Otherwise only a silent node may have some entries. If that node returned, and failed again while it refilled this
// node's log, this node would vote for a member that lacks them. Such a group has no leader until the silent node
// returns, with or without this node. A group of two is exempt, because it has no third member to elect.
func (g *Guard) quorumsHaveAnswered(said []answer) bool {
	answered := map[string]bool{}
	for _, a := range said {
		answered[store.PeerID(a.Node)] = true
	}
	lacksQuorum := func(peers []string) bool {
		heard := slices.DeleteFunc(slices.Clone(peers), func(peer string) bool { return !answered[peer] })
		return slices.Contains(peers, g.peerID) && len(peers) > 2 && len(heard) <= len(peers)/2
	}
	return !slices.ContainsFunc(said, func(a answer) bool { return slices.ContainsFunc(a.PeerSets, lacksQuorum) })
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
	assigned, current := g.assignments()
	if current {
		for _, route := range streams.Routes(g.server.Load()) {
			if streams.ValidName(route.RemoteName) { // a node that only waits, like the one that asks, has no such name
				all.Reaches = append(all.Reaches, route.RemoteName)
			}
		}
		all.PeerSets = peerSets(assigned)
	}
	isMember := map[string]bool{streams.MetaGroup: true}
	for _, a := range assigned {
		isMember[a.Group] = slices.Contains(a.Peers, g.peerID)
	}
	for _, l := range logs {
		// A crash can leave the log of a removed replica behind. It would never catch up.
		if current && !isMember[l.Name] {
			continue
		}
		if end, err := l.End(ctx); err == nil && end.Index > 0 {
			all.Ends[l.Name] = end
		}
	}
	return all
}

func peerSets(assigned []seam.Asset) (sets [][]string) {
	for _, a := range assigned {
		sets = append(sets, slices.Sorted(slices.Values(a.Peers)))
	}
	slices.SortFunc(sets, slices.Compare)
	return slices.CompactFunc(sets, slices.Equal)
}
