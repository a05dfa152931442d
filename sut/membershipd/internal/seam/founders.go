package seam

import (
	"slices"

	"github.com/nats-io/nats-server/v2/server"
)

// RaftNode returns the server's member of a group, or nil.
func RaftNode(srv *server.Server, group string) server.RaftNode {
	if Resolved() != nil {
		return nil
	}
	serverGroupsLock.of(srv).RLock()
	defer serverGroupsLock.of(srv).RUnlock()
	return (*serverGroups.of(srv))[group]
}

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
