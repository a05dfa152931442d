package seam

import (
	"fmt"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
)

// SetFounders lets the vote of a node with an empty log count, as nats-server does in the group of
// a new stream. An empty list takes that back. It has no effect once the log has entries.
//
// The founders, given by Raft ID, become members at once. If the first leader added them one by
// one, it would shrink the group to their number.
func SetFounders(node server.RaftNode, founders []string) {
	n := raftOf(node)
	raftLock.of(n).Lock()
	defer raftLock.of(n).Unlock()
	*raftFounding.of(n) = len(founders) > 0 && *raftLastIndex.of(n) == 0
	if *raftFounding.of(n) {
		addMembers(n, founders)
	}
}

// ExpectMembers replaces the other members of a group, as long as the node's log is empty. All of them must
// still vote for its first leader.
func ExpectMembers(node server.RaftNode, others []string) {
	n := raftOf(node)
	raftLock.of(n).Lock()
	defer raftLock.of(n).Unlock()
	if *raftLastIndex.of(n) == 0 {
		clear(*raftPeers.of(n))
		addMembers(n, append(slices.Clip(others), node.ID()))
	}
}

// SaveMembers writes a node's members to its disk. A first leader does not, unless it has to add one.
func SaveMembers(node server.RaftNode) {
	n := raftOf(node)
	raftLock.of(n).Lock()
	defer raftLock.of(n).Unlock()
	if node.State() != server.Closed {
		writePeerState(n, currentPeerState(n))
	}
}

func addMembers(n *raft, ids []string) {
	for _, id := range ids {
		if members := *raftPeers.of(n); members[id] == nil {
			members[id] = newPeer()
		}
	}
}

// AddPeer proposes a new member to a Raft group that the server leads.
func AddPeer(srv *server.Server, group, peer string) error {
	node := RaftNode(srv, group)
	if node == nil {
		return fmt.Errorf("the Raft group %s does not run", group)
	}
	return node.ProposeAddPeer(peer)
}

// Admit lets a member campaign that is Joining. No other node may have a newer log: a catch-up can end at an
// earlier membership. It returns false if the status is outdated.
func (r *Raft) Admit(node server.RaftNode, was RaftStatus) bool {
	return r.ifStill(node, was, func(n *raft) {
		*raftScaleUp.of(n) = false
		if r.changes(n, node.ID()) {
			*raftChange.of(n) = nil
		}
		resetElectionTimeout(n)
	})
}

// Rejoin makes a node a member of its group again, without an entry in the log. All other members must have left.
// It passes over a node that has not applied its snapshot, which it would not do as a leader.
func (r *Raft) Rejoin(node server.RaftNode) {
	n := raftOf(node)
	raftLock.of(n).Lock()
	defer raftLock.of(n).Unlock()
	if r.peer(n, node.ID()) == nil && *raftCommit.of(n) >= *raftCompacted.of(n) {
		addPeer(n, node.ID())
	}
}

// EndPreference makes the preferred leader of a new group count votes as the other members do.
func (r *Raft) EndPreference(node server.RaftNode) (was bool) {
	n := raftOf(node)
	raftLock.of(n).Lock()
	defer raftLock.of(n).Unlock()
	was, *raftPreferred.of(n) = *raftPreferred.of(n), false
	return was
}

// changes reports whether an entry that adds or removes a peer is not known to be committed.
func (r *Raft) changes(n *raft, id string) bool {
	change := *raftChange.of(n)
	return change != nil && *changedPeer.of(change) == id
}
