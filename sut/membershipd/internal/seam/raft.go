package seam

import (
	"errors"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"
)

// Raft reaches the elections of a server's Raft groups.
type Raft struct {
	srv *server.Server
	at  raftLayout
}

type raftLayout struct {
	lock                      offset[sync.RWMutex]
	account, leader, vote     offset[string]
	term, lastTerm, lastIndex offset[uint64]
	commit, processed         offset[uint64]
	snapshot                  offset[uint64] // its index
	size, quorum              offset[int]
	observer, scaleUp, paused offset[bool]
	preferred                 offset[bool]
	quorumLost                offset[time.Time]
	catchup                   offset[unsafe.Pointer]
	catchupIndex              offset[uint64]
	catchupActive             offset[time.Time]
	peers                     container
	peerHeard                 offset[time.Time]
	peerIndex                 offset[uint64]
	previousTerm              offset[uint64]         // of an entry
	change                    offset[unsafe.Pointer] // of the members, until it is committed
	changedPeer               offset[string]
	storage                   offset[server.StorageType]
}

// OpenRaft returns nil if the meta group does not run.
func OpenRaft(srv *server.Server) (*Raft, error) {
	meta := lookupRaftNode(srv, metaGroup)
	if meta == nil {
		return nil, nil //nolint:nilnil // no error: the server starts or stops
	}
	var errs []error
	n := structure{reflect.TypeOf(meta).Elem(), &errs}
	peer, catchup := n.follow("peers"), n.follow("catchup")
	at := raftLayout{
		lock:    find[sync.RWMutex](n, "RWMutex"),
		account: find[string](n, "accName"), leader: find[string](n, "leader"), vote: find[string](n, "vote"),
		term: find[uint64](n, "term"), lastTerm: find[uint64](n, "pterm"), lastIndex: find[uint64](n, "pindex"),
		commit: find[uint64](n, "commit"), processed: find[uint64](n, "processed"),
		snapshot: find[uint64](n, "papplied"),
		size:     find[int](n, "csz"), quorum: find[int](n, "qn"),
		observer: find[bool](n, "observer"), scaleUp: find[bool](n, "scaleUp"), paused: find[bool](n, "paused"),
		quorumLost: find[time.Time](n, "llqrt"), catchup: n.pointer("catchup"), peers: n.container("peers", reflect.Map),
		catchupIndex: find[uint64](catchup, "pindex"), catchupActive: find[time.Time](catchup, "active"),
		peerHeard: find[time.Time](peer, "ts"), peerIndex: find[uint64](peer, "li"),
		previousTerm: find[uint64](n.follow("pae"), "pterm"),
		change:       n.pointer("membChange"), changedPeer: find[string](n.follow("membChange"), "peer"),
		storage: find[server.StorageType](n, "wtype"), preferred: find[bool](n, "maybeLeader"),
	}
	return &Raft{srv, at}, errors.Join(errs...)
}

// Groups returns the server's members of all groups, in no order.
func (r *Raft) Groups() ([]server.RaftNode, error) { return raftNodes(r.srv) }

func raftNodes(srv *server.Server) ([]server.RaftNode, error) {
	fields := reflect.ValueOf(srv).Elem()
	lock, noLock := Field[sync.RWMutex](fields, "rnMu")
	byName, noMap := Field[map[string]server.RaftNode](fields, "raftNodes")
	if err := errors.Join(noLock, noMap); err != nil {
		return nil, err
	}
	lock.RLock()
	defer lock.RUnlock()
	return slices.Collect(maps.Values(*byName)), nil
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
	Eligible            bool          // it has applied its log, and is no observer
	Catching            bool          // it fetches entries of the log, and does not note the leader's heartbeats
	Joining             bool          // its log makes it a member, but only a leader would let it campaign
	CatchupStalled      time.Duration // for how long its catch-up has brought no entry; 0 without one
}

// Status returns false if the member is locked, as it is while it waits for the disk.
func (r *Raft) Status(node server.RaftNode) (RaftStatus, bool) {
	n, at := reflect.ValueOf(node).UnsafePointer(), &r.at
	if !at.lock.of(n).TryRLock() {
		return RaftStatus{}, false
	}
	defer at.lock.of(n).RUnlock()
	s := RaftStatus{
		Account: *at.account.of(n), State: node.State(), Term: *at.term.of(n), Vote: *at.vote.of(n),
		LastTerm: *at.lastTerm.of(n), LastIndex: *at.lastIndex.of(n), Leader: *at.leader.of(n), Heard: r.heard(n),
		Commit: *at.commit.of(n), Size: *at.size.of(n), Quorum: *at.quorum.of(n),
		Catching: *at.catchup.of(n) != nil, InMemory: *at.storage.of(n) == server.MemoryStorage,
		Joining: (*at.scaleUp.of(n) || r.changes(n, node.ID())) && r.peer(n, node.ID()) != nil,
	}
	s.Eligible = !*at.observer.of(n) && !*at.scaleUp.of(n) && !s.Joining && !*at.paused.of(n) &&
		*at.processed.of(n) >= *at.commit.of(n)
	if c := *at.catchup.of(n); c != nil && *at.catchupIndex.of(c) == s.LastIndex {
		s.CatchupStalled = time.Since(*at.catchupActive.of(c))
	}
	for id := range at.peers.in(n).Seq() {
		s.Members = append(s.Members, id.String())
	}
	return s, true
}

func (r *Raft) peer(n unsafe.Pointer, id string) unsafe.Pointer {
	if p := r.at.peers.in(n).MapIndex(reflect.ValueOf(id)); p.IsValid() {
		return p.UnsafePointer()
	}
	return nil
}

func (r *Raft) heard(n unsafe.Pointer) time.Time {
	if leader := r.peer(n, *r.at.leader.of(n)); leader != nil {
		return *r.at.peerHeard.of(leader)
	}
	return time.Time{}
}

// ifStill calls do under the member's lock. It returns false instead if the member is locked, has
// taken part in an election since it had that status, or has heard its leader.
func (r *Raft) ifStill(node server.RaftNode, was RaftStatus, do func(n unsafe.Pointer)) bool {
	n := reflect.ValueOf(node).UnsafePointer()
	if !r.at.lock.of(n).TryLock() {
		return false
	}
	defer r.at.lock.of(n).Unlock()
	if node.State() != was.State || *r.at.term.of(n) != was.Term || *r.at.vote.of(n) != was.Vote ||
		!r.heard(n).Equal(was.Heard) {
		return false
	}
	do(n)
	return true
}

// Campaign lets the member's election timer expire now. It returns false if the status is outdated.
// RaftNode.Campaign waits up to 0.8 s, and CampaignImmediately counts the votes of empty logs.
func (r *Raft) Campaign(node server.RaftNode, was RaftStatus) bool {
	return r.ifStill(node, was, func(n unsafe.Pointer) {
		if *r.at.catchup.of(n) != nil { // from the lost leader; the timer would only cancel it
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

// Postpone starts a follower's election timer again. Like the candidate that it would have become,
// the follower forgets a silent leader, and publishes the advisory QUORUM_LOST after some time in a
// minority.
func (r *Raft) Postpone(node server.RaftNode, was RaftStatus, inMinority time.Duration) {
	r.ifStill(node, was, func(n unsafe.Pointer) {
		resetElectionTimeout(n)
		if was.LeaderSilent() {
			updateLeader(n, "")
		}
		if inMinority > quorumLostAfter && time.Since(*r.at.quorumLost.of(n)) > quorumLostSignal {
			*r.at.quorumLost.of(n) = time.Now()
			updateLeadChange(n, false)
		}
	})
}

// StepDown makes a leader a follower. It returns false if the status is outdated. RaftNode.StepDown
// would also append an entry that names a successor.
func (r *Raft) StepDown(node server.RaftNode, was RaftStatus) bool {
	return r.ifStill(node, was, func(n unsafe.Pointer) { stepdownLocked(n, "") })
}

// ExpireCatchup makes a follower ask again at the leader's next message, unless an entry of the
// catch-up comes first. It returns false if the status is outdated.
func (r *Raft) ExpireCatchup(node server.RaftNode, was RaftStatus) bool {
	return r.ifStill(node, was, func(n unsafe.Pointer) {
		if c := *r.at.catchup.of(n); c != nil {
			*r.at.catchupActive.of(c) = time.Time{}
		}
	})
}

// Heartbeat makes a leader send one, without waiting for its lock.
func (r *Raft) Heartbeat(node server.RaftNode) {
	go sendHeartbeat(reflect.ValueOf(node).UnsafePointer())
}

// ForgetProgress makes a leader treat a follower as a new leader would: as behind, until it answers.
func (r *Raft) ForgetProgress(node server.RaftNode, was RaftStatus, follower string) {
	r.ifStill(node, was, func(n unsafe.Pointer) {
		if p := r.peer(n, follower); p != nil {
			*r.at.peerIndex.of(p) = 0
		}
	})
}

// HoldFollower is RaftNode.PauseApply for a leader. It goes on until it loses the lead. From then on it applies
// nothing and does not campaign, until ResumeApply.
func HoldFollower(node server.RaftNode) error {
	fields := reflect.ValueOf(node).Elem()
	lock, noLock := Field[sync.RWMutex](fields, "RWMutex")
	paused, noFlag := Field[bool](fields, "paused")
	if err := errors.Join(noLock, noFlag); err != nil {
		return err
	}
	lock.Lock()
	defer lock.Unlock()
	*paused = true
	return nil
}

//go:linkname resetElect github.com/nats-io/nats-server/v2/server.(*raft).resetElect
func resetElect(raft unsafe.Pointer, after time.Duration)

//go:linkname resetElectionTimeout github.com/nats-io/nats-server/v2/server.(*raft).resetElectionTimeout
func resetElectionTimeout(raft unsafe.Pointer)

//go:linkname cancelCatchup github.com/nats-io/nats-server/v2/server.(*raft).cancelCatchup
func cancelCatchup(raft unsafe.Pointer)

//go:linkname updateLeader github.com/nats-io/nats-server/v2/server.(*raft).updateLeader
func updateLeader(raft unsafe.Pointer, leader string)

//go:linkname updateLeadChange github.com/nats-io/nats-server/v2/server.(*raft).updateLeadChange
func updateLeadChange(raft unsafe.Pointer, leads bool)

//go:linkname stepdownLocked github.com/nats-io/nats-server/v2/server.(*raft).stepdownLocked
func stepdownLocked(raft unsafe.Pointer, leader string)
