package seam

import (
	"sort"

	"github.com/nats-io/nats-server/v2/server"
)

// This file finds and removes the part of a follower's Raft log that conflicts with its leader's log.
//
// Terms never decrease along a log. So if a follower's log ends at some index and term, none of the leader's entries
// with a greater index or term can be in it, and the same holds the other way around. The follower sends its last
// position (Follower), the leader responds with its own last position within that limit (Bound), and the follower drops
// what lies beyond the response (Truncate). For example:
//
//	index      1  2  3  4  5
//	leader     1  1  3  3  3   (the term of each entry)
//	follower   1  1  2  2
//
// The follower ends at index 4 in term 2. The bound is index 2 in term 1, so the follower removes entries 3 and 4.

// A Position identifies an entry of a Raft log.
type Position struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

// Last returns the position of the node's last log entry.
func (s RaftStatus) Last() Position { return Position{s.LastTerm, s.LastIndex} }

// Follower is the request that a follower sends to its leader to obtain a [Raft.Bound]. Nodes that run different
// releases exchange it, so fields may only be added.
type Follower struct {
	Group string   `json:"group"`
	Term  uint64   `json:"term"`
	Last  Position `json:"last"`
}

// Bound returns an upper bound for where a follower's log can match this leader's log: no matching entry has a greater
// index or term. It returns nil if this server's node is locked, or is not the leader in the follower's term.
func (r *Raft) Bound(f Follower) *Position {
	node := RaftNode(r.srv, f.Group)
	if node == nil {
		return nil
	}
	n := raftOf(node)
	if !raftLock.of(n).TryRLock() {
		return nil
	}
	defer raftLock.of(n).RUnlock()
	if node.State() != server.Leader || *raftTerm.of(n) != f.Term {
		return nil
	}
	bound, _ := r.lastWithin(n, f.Last)
	return &bound
}

// Truncate removes a follower's entries beyond the bound that its leader returned from [Raft.Bound], and returns how
// many it removed. It removes nothing if the node is locked, if its term or log has changed since the status was taken,
// or if the truncation would reach committed or compacted entries.
func (r *Raft) Truncate(node server.RaftNode, was RaftStatus, bound Position) (removed uint64) {
	n := raftOf(node)
	if !raftLock.of(n).TryLock() {
		return 0
	}
	defer raftLock.of(n).Unlock()
	if node.State() != server.Follower || *raftTerm.of(n) != was.Term ||
		(Position{*raftLastTerm.of(n), *raftLastIndex.of(n)}) != was.Last() {
		return 0
	}
	keep, inLog := r.lastWithin(n, bound)
	if !inLog || keep.Index < *raftCommit.of(n) || keep == was.Last() {
		return 0
	}
	truncateWAL(n, keep.Term, keep.Index)
	cancelCatchup(n)
	return was.LastIndex - keep.Index
}

// SnapshotAt returns the position of a node's last snapshot, which is known to be committed. It returns the zero
// Position if it cannot read a snapshot.
func (r *Raft) SnapshotAt(node server.RaftNode) Position {
	n := raftOf(node)
	raftLock.of(n).Lock()
	defer raftLock.of(n).Unlock()
	snapshot, err := readRaftSnapshot(n)
	if err != nil {
		return Position{}
	}
	return Position{snapshot.Term, snapshot.Index}
}

// CommitUpTo commits a node's entries up to a position that another node knows to be committed, without needing a
// leader. It returns false if the position is zero, if the node is paused or leads, or if committing fails.
//
// It commits only up to an entry that has the position's term. By Raft's log matching property, the two logs are
// identical up to such an entry.
func (r *Raft) CommitUpTo(node server.RaftNode, committed Position) bool {
	n := raftOf(node)
	raftLock.of(n).Lock()
	defer raftLock.of(n).Unlock()
	if committed.Index == 0 || *raftPaused.of(n) || node.State() == server.Leader {
		return false
	}
	shared, inLog := r.lastWithin(n, committed)
	for index := *raftCommit.of(n) + 1; inLog && shared.Term == committed.Term && index <= shared.Index; index++ {
		if applyCommit(n, index) != nil {
			return false
		}
	}
	return true
}

// lastWithin returns the last position in the log whose index and term do not exceed those of limit. If that part of
// the log has been compacted, it returns an upper bound for the position, and false. The caller must hold n's lock.
func (r *Raft) lastWithin(n *raft, limit Position) (Position, bool) {
	last := *raftLastIndex.of(n)
	termAt := func(index uint64) (uint64, bool) {
		if index == last {
			return *raftLastTerm.of(n), true
		}
		// Each entry records the term of the entry before it.
		next, err := loadEntry(n, index+1)
		if err != nil {
			return limit.Term, false
		}
		return *entryPreviousTerm.of(next), true
	}
	index := uint64(sort.Search(int(min(limit.Index, last)), func(i int) bool {
		term, _ := termAt(uint64(i) + 1)
		return term > limit.Term
	}))
	term, inLog := termAt(index)
	return Position{term, index}, inLog
}
