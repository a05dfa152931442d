package seam

import (
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// This file reads the state of the server's Raft nodes, and lets the caller steer their elections.
//
// A caller first takes a RaftStatus, decides what to do without holding any lock, and then passes that earlier status
// back to a method such as Campaign. The method acts only if the node's election state still matches the status;
// otherwise the status is called outdated. These methods do not wait for the node's lock, which the server holds during
// disk writes, so a locked node also counts as outdated.
//
// An expression such as *raftTerm.of(n) is a private field of the server's Raft node n (layout.go). Functions such as
// resetElect are the server's own (links.go).

// RaftNode returns the server's node in the named Raft group, or nil.
func RaftNode(srv *server.Server, group string) server.RaftNode {
	if CheckLayout() != nil { // the server lacks private fields that this package needs
		return nil
	}
	serverGroupsLock.of(srv).RLock()
	defer serverGroupsLock.of(srv).RUnlock()
	return (*serverGroups.of(srv))[group]
}

// MetaNode returns the server's node in the meta group, or nil while the meta group is not running.
func MetaNode(srv *server.Server) server.RaftNode { return RaftNode(srv, metaGroup) }

// Raft inspects and controls a server's Raft nodes.
type Raft struct{ srv *server.Server }

// RaftOf returns the server's Raft, or nil if the meta group is not running.
func RaftOf(srv *server.Server) *Raft {
	if MetaNode(srv) == nil {
		return nil
	}
	return &Raft{srv}
}

func raftOf(node server.RaftNode) *raft { return pointerIn[raft](node) }

// Groups returns the server's node in each Raft group, in no particular order.
func (r *Raft) Groups() []server.RaftNode {
	serverGroupsLock.of(r.srv).RLock()
	defer serverGroupsLock.of(r.srv).RUnlock()
	groups := *serverGroups.of(r.srv)
	return slices.AppendSeq(make([]server.RaftNode, 0, len(groups)), maps.Values(groups))
}

// RaftStatus is the state of a Raft node at one moment. Other nodes are identified by their peer IDs.
type RaftStatus struct {
	Account             string
	State               server.RaftState
	Term                uint64
	Vote                string
	LastTerm, LastIndex uint64 // of the last log entry
	Commit              uint64
	InMemory            bool      // the log is kept in memory
	Leader              string    // "" for none
	LeaderHeardAt       time.Time // when the node last heard from Leader
	Members             []string  // known peers; fewer than Size before the meta group's first election
	Size, Quorum        int
	CampaignBlocked     bool          // it may not campaign, because it is an observer, joining or paused
	Eligible            bool          // it has applied all committed entries, and CampaignBlocked is false
	CatchingUp          bool          // it is fetching missed entries, so heartbeats do not update LeaderHeardAt
	Joining             bool          // its log lists it as a peer, but it may not campaign until a leader confirms that
	CatchupStalledFor   time.Duration // how long its catch-up has made no progress; 0 without a catch-up
}

// Status returns a node's status without blocking. It returns false if the server holds the node's lock, for example
// during a disk write.
func (r *Raft) Status(node server.RaftNode) (RaftStatus, bool) {
	n := raftOf(node)
	if !raftLock.of(n).TryRLock() {
		return RaftStatus{}, false
	}
	defer raftLock.of(n).RUnlock()
	return r.status(node), true
}

// AwaitStatus is like [Raft.Status], but waits for the node's lock, and therefore possibly for the disk.
func (r *Raft) AwaitStatus(node server.RaftNode) RaftStatus {
	raftLock.of(raftOf(node)).RLock()
	defer raftLock.of(raftOf(node)).RUnlock()
	return r.status(node)
}

// status requires the node's lock.
func (r *Raft) status(node server.RaftNode) RaftStatus {
	n := raftOf(node)
	s := RaftStatus{
		Account: *raftAccount.of(n), State: node.State(), Term: *raftTerm.of(n), Vote: *raftVote.of(n),
		LastTerm: *raftLastTerm.of(n), LastIndex: *raftLastIndex.of(n), Leader: *raftLeader.of(n),
		LeaderHeardAt: r.leaderLastHeard(n), Commit: *raftCommit.of(n), Size: *raftSize.of(n), Quorum: *raftQuorum.of(n),
		CatchingUp: *raftCatchup.of(n) != nil, InMemory: *raftStorage.of(n) == server.MemoryStorage,
	}
	unconfirmed := *raftScaleUp.of(n) || r.hasUncommittedChange(n, node.ID())
	s.Joining = unconfirmed && r.peer(n, node.ID()) != nil
	// CampaignBlocked and Eligible mirror the conditions under which the server's switchToCandidate refuses to campaign.
	s.CampaignBlocked = *raftObserver.of(n) || *raftScaleUp.of(n) || s.Joining || *raftPaused.of(n)
	s.Eligible = !s.CampaignBlocked && *raftProcessed.of(n) >= *raftCommit.of(n)
	// The catch-up has made no progress if the log still ends at the index that the catch-up last recorded.
	if c := *raftCatchup.of(n); c != nil && *catchupIndex.of(c) == s.LastIndex {
		s.CatchupStalledFor = time.Since(*catchupActive.of(c))
	}
	s.Members = slices.AppendSeq(make([]string, 0, len(*raftPeers.of(n))), maps.Keys(*raftPeers.of(n)))
	return s
}

// peer returns n's record of a peer (the server's "last peer state"), or nil.
func (r *Raft) peer(n *raft, id string) *lps { return (*raftPeers.of(n))[id] }

func (r *Raft) leaderLastHeard(n *raft) time.Time {
	if leader := r.peer(n, *raftLeader.of(n)); leader != nil {
		return *peerLastHeard.of(leader)
	}
	return time.Time{}
}

// ifUnchanged calls do with the node's lock held, and returns true. It returns false instead if the lock is taken, or
// if the node has changed its state, term or vote or has heard from its leader since the earlier status.
func (r *Raft) ifUnchanged(node server.RaftNode, earlier RaftStatus, do func(n *raft)) bool {
	n := raftOf(node)
	if !raftLock.of(n).TryLock() {
		return false
	}
	defer raftLock.of(n).Unlock()
	if node.State() != earlier.State || *raftTerm.of(n) != earlier.Term || *raftVote.of(n) != earlier.Vote ||
		!r.leaderLastHeard(n).Equal(earlier.LeaderHeardAt) {
		return false
	}
	do(n)
	return true
}

// Campaign makes the node's election timer expire now. It returns false if the status is outdated.
//
// The server's own methods would not do: RaftNode.Campaign waits up to 0.8s, and CampaignImmediately counts the votes
// of nodes with empty logs.
func (r *Raft) Campaign(node server.RaftNode, earlier RaftStatus) bool {
	return r.ifUnchanged(node, earlier, func(n *raft) {
		// A catch-up is from the lost leader. If one were active, the timer would only cancel it instead of
		// campaigning.
		if *raftCatchup.of(n) != nil {
			cancelCatchup(n)
		}
		resetElect(n, 0)
	})
}

// Copies of nats-server's timing constants.
const (
	minElectionTimeout = 4 * time.Second  // the shortest election timeout
	quorumLostAfter    = 10 * time.Second // lostQuorumIntervalDefault
	quorumLostInterval = 20 * time.Second // lostQuorumSignalIntervalDefault, between two QUORUM_LOST advisories
)

// LeaderSilent reports whether a follower has a leader, but has not heard from it for the minimum election timeout.
func (s RaftStatus) LeaderSilent() bool {
	return s.Leader != "" && time.Since(s.LeaderHeardAt) > minElectionTimeout
}

// ResetElectionTimer restarts a follower's election timer, as a message from its leader would.
func (r *Raft) ResetElectionTimer(node server.RaftNode, earlier RaftStatus) {
	r.ifUnchanged(node, earlier, resetElectionTimeout)
}

// PostponeElection restarts a follower's election timer, but keeps two effects that becoming a candidate would have
// had: the follower forgets a silent leader, and publishes the advisory QUORUM_LOST if it has been without a quorum for
// long enough. inMinority is how long it has been without one.
func (r *Raft) PostponeElection(node server.RaftNode, earlier RaftStatus, inMinority time.Duration) {
	r.ifUnchanged(node, earlier, func(n *raft) {
		resetElectionTimeout(n)
		if earlier.LeaderSilent() {
			updateLeader(n, "") // no leader
		}
		if inMinority > quorumLostAfter && time.Since(*raftQuorumLostAt.of(n)) > quorumLostInterval {
			*raftQuorumLostAt.of(n) = time.Now()
			updateLeadChange(n, false) // "not the leader", upon which the server checks for a lost quorum
		}
	})
}

// StepDown turns a leader into a follower. Unlike RaftNode.StepDown, it does not append an entry that names a
// successor. It returns false if the status is outdated.
func (r *Raft) StepDown(node server.RaftNode, earlier RaftStatus) bool {
	return r.ifUnchanged(node, earlier, func(n *raft) { stepdownLocked(n, "") })
}

// ExpireCatchup marks a follower's catch-up as stalled. The follower then requests a new catch-up on the leader's next
// message, unless an entry of the current one arrives first. It returns false if the status is outdated.
func (r *Raft) ExpireCatchup(node server.RaftNode, earlier RaftStatus) bool {
	return r.ifUnchanged(node, earlier, func(n *raft) {
		if c := *raftCatchup.of(n); c != nil {
			*catchupActive.of(c) = time.Time{}
		}
	})
}

// Heartbeat makes a leader send a heartbeat. It does not wait for the node's lock.
func (r *Raft) Heartbeat(node server.RaftNode) {
	go sendHeartbeat(raftOf(node))
}

// ForgetProgress resets a leader's record of how far a follower's log matches. Like a new leader, it then treats the
// follower as behind until the follower responds.
func (r *Raft) ForgetProgress(node server.RaftNode, earlier RaftStatus, follower string) {
	r.ifUnchanged(node, earlier, func(n *raft) {
		if p := r.peer(n, follower); p != nil {
			*peerIndex.of(p) = 0
		}
	})
}

// IsObserver returns the value that RaftNode.SetObserver has set. RaftNode.IsObserver differs in that it is also true
// during a scale-up.
func IsObserver(node server.RaftNode) bool { return raftObserver.readLocked(raftLock, raftOf(node)) }

// IsApplyPaused reports whether a node has paused applying committed entries to its replica.
func IsApplyPaused(node server.RaftNode) bool { return raftPaused.readLocked(raftLock, raftOf(node)) }

// PauseOnceFollower is like RaftNode.PauseApply for a leader. The node keeps working while it leads. Once it has lost
// the leadership, it neither applies entries nor campaigns until ResumeApply is called.
func PauseOnceFollower(node server.RaftNode) {
	n := raftOf(node)
	raftLock.of(n).Lock()
	defer raftLock.of(n).Unlock()
	*raftPaused.of(n) = true
}

// StopAsFollower makes a node stop rather than apply an entry as a follower, for as long as armed is true. The node's
// log is kept. Call StopAsFollower before the server applies any entry.
//
// It returns true if it has stopped the node because entries were already committed. Those entries are in the apply
// queue, and the caller must keep the server from reading them.
func StopAsFollower(node server.RaftNode, armed *atomic.Bool) (stopped bool) {
	mustStop := func() bool { return armed.Load() && node.State() != server.Leader }
	// The filter drops an entry by returning true. It runs under the queue's lock, which guards stopping.
	var stopping bool
	applyQueue.setFilter(*raftApplyQueue.of(raftOf(node)), func(committed *server.CommittedEntry) bool {
		if !stopping && committed != nil && mustStop() {
			stopping = true
			go node.Stop()
		}
		return stopping
	})
	if _, commit, _ := node.Progress(); commit == 0 || !mustStop() {
		return false
	}
	node.Stop()
	return true
}

// ProposalsApplied reports whether a leader has applied everything that it has proposed. It is also true if the node no
// longer leads.
func ProposalsApplied(node server.RaftNode) bool {
	drained, err := node.LogDrained(node.Term())
	return drained || err != nil // an error means that it is not the leader
}

// StopRaft makes all of a server's Raft nodes step down and stop, so that other servers take over. Unlike a shutdown,
// it takes no snapshots.
func StopRaft(srv *server.Server) {
	stepdownRaftNodes(srv)
	shutdownRaftNodes(srv)
}
