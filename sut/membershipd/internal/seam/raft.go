package seam

import (
	"maps"
	"slices"
	"sync/atomic"
	"time"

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

// MetaNode returns nil while the meta group does not run.
func MetaNode(srv *server.Server) server.RaftNode { return RaftNode(srv, metaGroup) }

// Raft reaches the elections of a server's Raft groups.
type Raft struct{ srv *server.Server }

// OpenRaft returns nil if the meta group does not run.
func OpenRaft(srv *server.Server) *Raft {
	if MetaNode(srv) == nil {
		return nil
	}
	return &Raft{srv}
}

func raftOf(node server.RaftNode) *raft { return pointerIn[raft](node) }

// Groups returns the server's members of all groups, in no order.
func (r *Raft) Groups() []server.RaftNode {
	serverGroupsLock.of(r.srv).RLock()
	defer serverGroupsLock.of(r.srv).RUnlock()
	groups := *serverGroups.of(r.srv)
	return slices.AppendSeq(make([]server.RaftNode, 0, len(groups)), maps.Values(groups))
}

// RaftStatus is the state of one member of a group. Nodes appear by their peer id.
type RaftStatus struct {
	Account             string
	State               server.RaftState
	Term                uint64
	Vote                string
	LastTerm, LastIndex uint64 // of its log
	Commit              uint64
	InMemory            bool      // its log is
	Leader              string    // "" for none
	Heard               time.Time // from Leader
	Members             []string  // fewer than Size before the first election of the meta group
	Size, Quorum        int
	Barred              bool          // from campaigns: it is an observer, is joining, or is paused
	Eligible            bool          // it has applied its log, and is not barred
	Catching            bool          // it fetches entries of the log, and does not note the leader's heartbeats
	Joining             bool          // its log makes it a member, but only a leader would let it campaign
	CatchupStalled      time.Duration // for how long its catch-up has brought no entry; 0 without one
}

// Status returns false while the server holds the member's lock, for example during a write to the disk.
func (r *Raft) Status(node server.RaftNode) (RaftStatus, bool) {
	n := raftOf(node)
	if !raftLock.of(n).TryRLock() {
		return RaftStatus{}, false
	}
	defer raftLock.of(n).RUnlock()
	return r.status(node), true
}

// AwaitStatus is [Raft.Status] for a caller that may wait for the disk.
func (r *Raft) AwaitStatus(node server.RaftNode) RaftStatus {
	raftLock.of(raftOf(node)).RLock()
	defer raftLock.of(raftOf(node)).RUnlock()
	return r.status(node)
}

func (r *Raft) status(node server.RaftNode) RaftStatus {
	n := raftOf(node)
	s := RaftStatus{
		Account: *raftAccount.of(n), State: node.State(), Term: *raftTerm.of(n), Vote: *raftVote.of(n),
		LastTerm: *raftLastTerm.of(n), LastIndex: *raftLastIndex.of(n), Leader: *raftLeader.of(n), Heard: r.heard(n),
		Commit: *raftCommit.of(n), Size: *raftSize.of(n), Quorum: *raftQuorum.of(n),
		Catching: *raftCatchup.of(n) != nil, InMemory: *raftStorage.of(n) == server.MemoryStorage,
		Joining: (*raftScaleUp.of(n) || r.changes(n, node.ID())) && r.peer(n, node.ID()) != nil,
	}
	s.Barred = *raftObserver.of(n) || *raftScaleUp.of(n) || s.Joining || *raftPaused.of(n)
	s.Eligible = !s.Barred && *raftProcessed.of(n) >= *raftCommit.of(n)
	if c := *raftCatchup.of(n); c != nil && *catchupIndex.of(c) == s.LastIndex {
		s.CatchupStalled = time.Since(*catchupActive.of(c))
	}
	s.Members = slices.AppendSeq(make([]string, 0, len(*raftPeers.of(n))), maps.Keys(*raftPeers.of(n)))
	return s
}

func (r *Raft) peer(n *raft, id string) *lps { return (*raftPeers.of(n))[id] }

func (r *Raft) heard(n *raft) time.Time {
	if leader := r.peer(n, *raftLeader.of(n)); leader != nil {
		return *peerHeard.of(leader)
	}
	return time.Time{}
}

// ifStill calls do under the member's lock. It returns false instead if the member is locked, has
// taken part in an election since it had that status, or has heard its leader.
func (r *Raft) ifStill(node server.RaftNode, was RaftStatus, do func(n *raft)) bool {
	n := raftOf(node)
	if !raftLock.of(n).TryLock() {
		return false
	}
	defer raftLock.of(n).Unlock()
	if node.State() != was.State || *raftTerm.of(n) != was.Term || *raftVote.of(n) != was.Vote ||
		!r.heard(n).Equal(was.Heard) {
		return false
	}
	do(n)
	return true
}

// Campaign lets the member's election timer expire now. It returns false if the status is outdated.
// RaftNode.Campaign waits up to 0.8 s, and CampaignImmediately counts the votes of empty logs.
func (r *Raft) Campaign(node server.RaftNode, was RaftStatus) bool {
	return r.ifStill(node, was, func(n *raft) {
		if *raftCatchup.of(n) != nil { // from the lost leader; the timer would only cancel it
			cancelCatchup(n)
		}
		resetElect(n, 0)
	})
}

// Times of nats-server.
const (
	leaderForgotten  = 4 * time.Second // the shortest election timeout
	quorumLostAfter  = 10 * time.Second
	quorumLostSignal = 20 * time.Second // between two advisories
)

// LeaderSilent reports whether a follower has not heard its leader for an election timeout.
func (s RaftStatus) LeaderSilent() bool {
	return s.Leader != "" && time.Since(s.Heard) > leaderForgotten
}

// KeepFollowing starts a follower's election timer again, as a message of its leader would.
func (r *Raft) KeepFollowing(node server.RaftNode, was RaftStatus) {
	r.ifStill(node, was, resetElectionTimeout)
}

// Postpone starts a follower's election timer again. Like the candidate that it would have become,
// the follower forgets a silent leader, and publishes the advisory QUORUM_LOST after some time in a
// minority.
func (r *Raft) Postpone(node server.RaftNode, was RaftStatus, inMinority time.Duration) {
	r.ifStill(node, was, func(n *raft) {
		resetElectionTimeout(n)
		if was.LeaderSilent() {
			updateLeader(n, "")
		}
		if inMinority > quorumLostAfter && time.Since(*raftQuorumLost.of(n)) > quorumLostSignal {
			*raftQuorumLost.of(n) = time.Now()
			updateLeadChange(n, false)
		}
	})
}

// StepDown makes a leader a follower. It returns false if the status is outdated. RaftNode.StepDown
// would also append an entry that names a successor.
func (r *Raft) StepDown(node server.RaftNode, was RaftStatus) bool {
	return r.ifStill(node, was, func(n *raft) { stepdownLocked(n, "") })
}

// ExpireCatchup makes a follower ask again at the leader's next message, unless an entry of the
// catch-up comes first. It returns false if the status is outdated.
func (r *Raft) ExpireCatchup(node server.RaftNode, was RaftStatus) bool {
	return r.ifStill(node, was, func(n *raft) {
		if c := *raftCatchup.of(n); c != nil {
			*catchupActive.of(c) = time.Time{}
		}
	})
}

// Heartbeat makes a leader send one, without waiting for its lock.
func (r *Raft) Heartbeat(node server.RaftNode) {
	go sendHeartbeat(raftOf(node))
}

// ForgetProgress makes a leader treat a follower as a new leader would: as behind, until it answers.
func (r *Raft) ForgetProgress(node server.RaftNode, was RaftStatus, follower string) {
	r.ifStill(node, was, func(n *raft) {
		if p := r.peer(n, follower); p != nil {
			*peerIndex.of(p) = 0
		}
	})
}

// Observes returns what RaftNode.SetObserver has set. RaftNode.IsObserver is also true during a scale-up.
func Observes(node server.RaftNode) bool { return raftObserver.under(raftLock, raftOf(node)) }

// Paused reports whether a member keeps committed entries from its replica.
func Paused(node server.RaftNode) bool { return raftPaused.under(raftLock, raftOf(node)) }

// HoldFollower is RaftNode.PauseApply for a leader. It goes on until it loses the lead. From then on it applies
// nothing and does not campaign, until ResumeApply.
func HoldFollower(node server.RaftNode) {
	n := raftOf(node)
	raftLock.of(n).Lock()
	defer raftLock.of(n).Unlock()
	*raftPaused.of(n) = true
}

// StopAsFollower stops a member of a group before it applies an entry as a follower, as long as armed is true. Its
// log stays. Call it before the server applies anything. If it returns true, the member has stopped with such entries
// in its queue, and the caller must keep the server from reading them.
func StopAsFollower(node server.RaftNode, armed *atomic.Bool) (stopped bool) {
	mustStop := func() bool { return armed.Load() && node.State() != server.Leader }
	var refuses bool
	applyQueue.sieve(*raftApplyQueue.of(raftOf(node)), func(committed *server.CommittedEntry) bool {
		if !refuses && committed != nil && mustStop() {
			refuses = true
			go node.Stop()
		}
		return refuses
	})
	if _, commit, _ := node.Progress(); commit == 0 || !mustStop() {
		return false
	}
	node.Stop()
	return true
}

// Drained reports whether a leader has applied all that it has proposed.
func Drained(node server.RaftNode) bool {
	drained, err := node.LogDrained(node.Term())
	return drained || err != nil // it no longer leads
}

// StopRaft ends all Raft groups of a server, without the snapshots that a shutdown takes. The other
// nodes then lead.
func StopRaft(srv *server.Server) {
	stepdownRaftNodes(srv)
	shutdownRaftNodes(srv)
}
