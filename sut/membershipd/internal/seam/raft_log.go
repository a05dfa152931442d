package seam

import (
	"sort"

	"github.com/nats-io/nats-server/v2/server"
)

// This file finds and removes the part of a follower's Raft log that conflicts with its leader's log.
//
// Terms never decrease along a log. So if a follower's log ends at some index and term, none of the leader's entries
// with a greater index or term can be in it, and the same holds the other way around. The follower sends its last
// position (MatchLimitRequest), the leader responds with its own last position within that limit (MatchLimit), and
// the follower drops what lies beyond the response (Truncate). For example:
//
//	index      1  2  3  4  5
//	leader     1  1  3  3  3   (the term of each entry)
//	follower   1  1  2  2
//
// The follower ends at index 4 in term 2. The leader responds with index 2 in term 1, so entries 3 and 4 are removed.
//
// A RaftStatus is a copy of a node's state that the caller took earlier (raft.go). An expression such as
// *raftTerm.of(n) is a private field of the server's Raft node n (layout.go), and functions such as truncateWAL are the
// server's own (links.go).

// A Position identifies an entry of a Raft log.
type Position struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

// Last returns the position of the node's last log entry.
func (s RaftStatus) Last() Position { return Position{Term: s.LastTerm, Index: s.LastIndex} }

// lastPosition returns the position of n's last log entry. The caller must hold n's lock.
func lastPosition(n *raft) Position {
	return Position{Term: *raftLastTerm.of(n), Index: *raftLastIndex.of(n)}
}

// MatchLimitRequest is the request that a follower sends to its leader to obtain a [Raft.MatchLimit]. Nodes that run
// different releases exchange it, so fields may only be added.
type MatchLimitRequest struct {
	Group string   `json:"group"`
	Term  uint64   `json:"term"`
	Last  Position `json:"last"`
}

// MatchLimit returns an upper bound for where a follower's log can match this leader's log: no matching entry has a
// greater index or term. It returns nil if this server's node is locked, or is not the leader in the follower's term.
func (r *Raft) MatchLimit(f MatchLimitRequest) *Position {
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

// Truncate removes a follower's entries beyond the bound that its leader returned from [Raft.MatchLimit], and returns
// how many it removed. It removes nothing if the node is locked, if its term or log has changed since the earlier
// status was taken, or if the truncation would reach committed or compacted entries.
func (r *Raft) Truncate(node server.RaftNode, earlier RaftStatus, bound Position) (removed uint64) {
	n := raftOf(node)
	if !raftLock.of(n).TryLock() {
		return 0
	}
	defer raftLock.of(n).Unlock()
	if node.State() != server.Follower || *raftTerm.of(n) != earlier.Term || lastPosition(n) != earlier.Last() {
		return 0
	}
	keep, inLog := r.lastWithin(n, bound)
	if !inLog || keep.Index < *raftCommit.of(n) || keep == earlier.Last() {
		return 0
	}
	truncateWAL(n, keep.Term, keep.Index)
	cancelCatchup(n)
	return earlier.LastIndex - keep.Index
}

// SnapshotPosition returns the position of a node's last snapshot, which is known to be committed. It returns the zero
// Position if it cannot read a snapshot.
func (r *Raft) SnapshotPosition(node server.RaftNode) Position {
	n := raftOf(node)
	raftLock.of(n).Lock()
	defer raftLock.of(n).Unlock()
	snapshot, err := readRaftSnapshot(n)
	if err != nil {
		return Position{}
	}
	return Position{Term: snapshot.Term, Index: snapshot.Index}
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
	if !inLog || shared.Term != committed.Term {
		return true // no entry is known to match
	}
	for index := *raftCommit.of(n) + 1; index <= shared.Index; index++ {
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
			return limit.Term, false // compacted, so assume that it is within the limit
		}
		return *entryPreviousTerm.of(next), true
	}
	// Count the entries whose term is within the limit. Indexes start at 1, so the count is the last one's index.
	index := uint64(sort.Search(int(min(limit.Index, last)), func(i int) bool {
		term, _ := termAt(uint64(i) + 1)
		return term > limit.Term
	}))
	term, inLog := termAt(index)
	return Position{Term: term, Index: index}, inLog
}
