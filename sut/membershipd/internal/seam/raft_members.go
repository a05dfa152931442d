package seam

import (
	"fmt"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
)

// This file changes a Raft node's view of its group's membership, and the rules by which it counts votes.
//
// A node with an empty log may have lost its data, so nats-server does not normally count its vote toward a quorum (see
// runAsCandidate and processVoteRequest in its raft.go). The exceptions are a group that is being created, and the
// election of a group's preferred leader, the peer that a new group's assignment names.
//
// An expression such as *raftPeers.of(n) is a private field of the server's Raft node n (layout.go).

// SetFounders makes the vote of this node count although its log is empty, as nats-server does in a new stream's group.
// With an empty list, the vote no longer counts, but the peers stay. SetFounders has no effect once the log has
// entries.
//
// The founders, given as peer IDs, become peers immediately. Otherwise the first leader would add them one by one, and
// each addition resets the group's size, and so its quorum, to the number of peers known so far (nats-server's
// adjustClusterSizeAndQuorum).
func SetFounders(node server.RaftNode, founders []string) {
	n := raftOf(node)
	raftLock.of(n).Lock()
	defer raftLock.of(n).Unlock()
	*raftInitializing.of(n) = len(founders) > 0 && *raftLastIndex.of(n) == 0
	if *raftInitializing.of(n) {
		addMembers(n, founders)
	}
}

// ExpectMembers replaces the node's other peers, provided that its log is still empty. Unlike SetFounders it does not
// make empty logs count, so the first leader still needs the votes of all peers.
func ExpectMembers(node server.RaftNode, others []string) {
	n := raftOf(node)
	raftLock.of(n).Lock()
	defer raftLock.of(n).Unlock()
	if *raftLastIndex.of(n) == 0 {
		clear(*raftPeers.of(n))
		addMembers(n, append(slices.Clip(others), node.ID()))
	}
}

// SaveMembers writes a node's peer list to disk. A group's first leader does that only if it has to add a peer.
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

// AddPeer proposes adding a peer to a Raft group that the server leads.
func AddPeer(srv *server.Server, group, peer string) error {
	node := RaftNode(srv, group)
	if node == nil {
		return fmt.Errorf("the Raft group %s does not run", group)
	}
	return node.ProposeAddPeer(peer)
}

// AllowCampaign allows a node that is joining (see [RaftStatus.Joining]) to campaign. The caller must make sure that no
// other node has a newer log, because a catch-up can stop at an outdated membership. AllowCampaign returns false if the
// node is locked, or if its election state has changed since the earlier status.
func (r *Raft) AllowCampaign(node server.RaftNode, earlier RaftStatus) bool {
	return r.ifUnchanged(node, earlier, func(n *raft) {
		// The server's switchToCandidate refuses to campaign during a scale-up, and while a membership change about
		// this node is uncommitted. Clear both conditions.
		*raftScaleUp.of(n) = false
		if r.hasUncommittedChange(n, node.ID()) {
			*raftMemberChange.of(n) = nil
		}
		resetElectionTimeout(n)
	})
}

// Rejoin adds a node back to its own peer list, without a log entry. The caller must make sure that all other peers
// have left the group. Rejoin does nothing if the node has not applied its snapshot yet, because it would not apply the
// snapshot once it leads.
func (r *Raft) Rejoin(node server.RaftNode) {
	n := raftOf(node)
	raftLock.of(n).Lock()
	defer raftLock.of(n).Unlock()
	if r.peer(n, node.ID()) == nil && *raftCommit.of(n) >= *raftSnapshotIndex.of(n) {
		addPeer(n, node.ID())
	}
}

// EndPreference makes the preferred leader of a new group count votes like any other node, so that votes from empty
// logs no longer give it a quorum. It reports whether the node was the preferred leader.
func (r *Raft) EndPreference(node server.RaftNode) (wasPreferred bool) {
	n := raftOf(node)
	raftLock.of(n).Lock()
	defer raftLock.of(n).Unlock()
	wasPreferred = *raftPreferred.of(n)
	*raftPreferred.of(n) = false
	return wasPreferred
}

// hasUncommittedChange reports whether n has an entry that adds or removes the peer id, and does not know that entry to
// be committed.
func (r *Raft) hasUncommittedChange(n *raft, id string) bool {
	change := *raftMemberChange.of(n)
	return change != nil && *changedPeer.of(change) == id
}
