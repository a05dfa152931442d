package seam

import (
	"reflect"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// Admit lets a member campaign that is Joining. No other node may have a newer log: a catch-up can end at an
// earlier membership. It returns false if the status is outdated.
func (r *Raft) Admit(node server.RaftNode, was RaftStatus) bool {
	return r.ifStill(node, was, func(n unsafe.Pointer) {
		*r.at.scaleUp.of(n) = false
		if r.changes(n, node.ID()) {
			*r.at.change.of(n) = nil
		}
		resetElectionTimeout(n)
	})
}

// Rejoin makes a node a member of its group again, without an entry in the log. All other members must have left.
// It passes over a node that has not applied its snapshot, which it would not do as a leader.
func (r *Raft) Rejoin(node server.RaftNode) {
	n := reflect.ValueOf(node).UnsafePointer()
	r.at.lock.of(n).Lock()
	defer r.at.lock.of(n).Unlock()
	if r.peer(n, node.ID()) == nil && *r.at.commit.of(n) >= *r.at.snapshot.of(n) {
		addPeer(n, node.ID())
	}
}

// EndPreference makes the preferred leader of a new group count votes as the other members do.
func (r *Raft) EndPreference(node server.RaftNode) (was bool) {
	n := reflect.ValueOf(node).UnsafePointer()
	r.at.lock.of(n).Lock()
	defer r.at.lock.of(n).Unlock()
	was, *r.at.preferred.of(n) = *r.at.preferred.of(n), false
	return was
}

// changes reports whether an entry that adds or removes a peer is not known to be committed.
func (r *Raft) changes(n unsafe.Pointer, id string) bool {
	change := *r.at.change.of(n)
	return change != nil && *r.at.changedPeer.of(change) == id
}

//go:linkname addPeer github.com/nats-io/nats-server/v2/server.(*raft).addPeer
func addPeer(raft unsafe.Pointer, id string)
