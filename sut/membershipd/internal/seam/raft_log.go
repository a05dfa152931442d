package seam

import (
	"sort"

	"github.com/nats-io/nats-server/v2/server"
)

// Position names an entry of a Raft log.
type Position struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

// Last is the position of the member's last entry.
func (s RaftStatus) Last() Position { return Position{s.LastTerm, s.LastIndex} }

// Follower is a member's question to its leader. Nodes of different releases exchange it: only add fields.
type Follower struct {
	Group string   `json:"group"`
	Term  uint64   `json:"term"`
	Last  Position `json:"last"`
}

// Bound tells a follower where its log may still match that of its leader: at no later index, and in no later term.
// It returns nil if this server's member is locked, or does not lead in the follower's term.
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

// Truncate removes a follower's entries beyond the Bound of its leader, and returns their number. It removes none
// if the status is outdated.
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

// SnapshotAt returns the position of a member's snapshot, which is committed; zero without one.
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

// CommitUpTo lets a member without a leader apply what another knows to be committed. A log that has an entry of that
// term is equal to the other up to there. It returns false if the member applies nothing now.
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

// lastWithin returns the last position with no greater index and term than the limit. If that part of the log is
// compacted, it returns false, and a position that the true one cannot exceed.
func (r *Raft) lastWithin(n *raft, limit Position) (Position, bool) {
	last := *raftLastIndex.of(n)
	termAt := func(index uint64) (uint64, bool) {
		if index == last {
			return *raftLastTerm.of(n), true
		}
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
