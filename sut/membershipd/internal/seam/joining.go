package seam

import (
	"github.com/nats-io/nats-server/v2/server"
)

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
