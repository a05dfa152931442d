package raft

import (
	"fmt"
	"maps"
	"math/bits"
	"slices"
	"strings"
)

// This file holds what the [Monitor] knows about one Raft group, and how it reports a violation. election.go,
// replication.go and disk.go update that state and check it. Nodes are indexes into Monitor.nodes. A position is
// a term and a log index, and p.Covers(q) is Raft's "p is at least as up to date as q". A sendStamp is a message's
// logical time (route.go).

// MetaGroup is the name of the JetStream meta group, which assigns streams and consumers to the other groups.
const MetaGroup = "_meta_"

// A group is the state of a Raft group as far as the traffic has revealed it. It can have gaps, because a node
// sends nothing while no other node is subscribed.
type group struct {
	groupID
	monitor *Monitor

	replicas    []replica              // by node
	entries     map[position]entry     // the entries of all nodes' logs
	leaderTerms map[uint64]leaderTerm  // by term
	newestTerm  uint64                 // the highest term with a leader
	votes       map[termAndNode]int    // the candidate that each node voted for in each term
	ballots     map[termAndNode]ballot // by term and candidate
	acked       map[termAndNode]uint64 // the highest ack from each node that has reached the term's leader

	committed       position // the highest entry that a leader has announced as committed
	committedInTerm uint64   // the term of that leader

	failedElections int    // consecutive elections that a healthy quorum failed to decide
	unchecked       bool   // the group is no longer checked
	uncheckedWhy    string // why checking stopped; "" if it stopped at a violation
}

// termAndNode is the map key for facts about one node in one term.
type termAndNode struct {
	term uint64
	node int
}

// A replica records what one node has promised to a group through its votes and acks.
type replica struct {
	term           uint64    // the highest term in which the node voted or led
	termStamp      sendStamp // of the message that set term
	lastAcked      position  // the highest entry that the node acked, or sent as leader
	lastAckedStamp sendStamp // of the message that set lastAcked
	mustKeep       position  // the highest committed entry that the node has held, and must keep
	catchingUp     bool      // the node has requested a catch-up, and has not acked since

	termAtVoteLoss uint64   // the node's term when its stored vote was deleted
	ackedAtLogLoss position // the value of lastAcked when the node's log was deleted
}

// A leaderTerm describes one leader's term.
type leaderTerm struct {
	leader               int
	lastAtElection, last position // the end of the leader's log at its election, and now
	commit               uint64   // the highest commit index that the leader has announced
	mayLackCommits       bool     // a voter may have lost entries, so the leader may lack committed ones
}

func newGroup(m *Monitor, id groupID) *group {
	return &group{groupID: id, monitor: m, replicas: make([]replica, len(m.nodes)), entries: map[position]entry{},
		leaderTerms: map[uint64]leaderTerm{}, votes: map[termAndNode]int{}, ballots: map[termAndNode]ballot{},
		acked: map[termAndNode]uint64{}}
}

func (g *group) clone(m *Monitor) *group {
	c := *g
	c.monitor = m
	c.replicas = slices.Clone(g.replicas)
	c.entries = maps.Clone(g.entries)
	c.leaderTerms = maps.Clone(g.leaderTerms)
	c.votes = maps.Clone(g.votes)
	c.ballots = maps.Clone(g.ballots)
	c.acked = maps.Clone(g.acked)
	return &c
}

// reportViolation records a violation and stops checking the group, because later violations would only be
// consequences.
func (g *group) reportViolation(code, format string, args ...any) {
	if g.unchecked {
		return
	}
	text := fmt.Sprintf(format, args...)
	g.unchecked = true
	kind, kindText := g.kind()
	g.monitor.violations = append(g.monitor.violations,
		Violation{
			Code:  code,
			Text:  "In " + g.monitor.title(g.name) + ", " + text + ".",
			Rule:  "in " + kindText + ", " + text,
			Group: kind,
		})
}

// kind describes the group without its name: the meta group, a stream's group or a consumer's group.
func (g *group) kind() (id, text string) {
	switch {
	case g.name == MetaGroup:
		return "meta-group", "the meta group"
	case strings.HasPrefix(g.name, "C-"):
		return "consumer-group", "the group of a consumer"
	}
	return "stream-group", "the group of a stream"
}

// stopChecking stops checking a group for which Raft's assumptions no longer hold. Later calls to reportViolation have
// no effect.
func (g *group) stopChecking(why string) {
	if !g.unchecked {
		g.unchecked, g.uncheckedWhy = true, why
	}
}

// reasonLostState is the reason to stop checking a group in which a member may have lost persistent Raft state.
const reasonLostState = "a member lost its log or its votes"

// reportNodeViolation records a violation by node. If a fault may have destroyed the node's data, it stops checking
// the group instead.
func (g *group) reportNodeViolation(node int, code, format string, args ...any) {
	if g.monitor.mayLoseState.has(node) {
		g.stopChecking(reasonLostState)
	}
	g.reportViolation(code, "%s %s", g.nodeName(node), fmt.Sprintf(format, args...))
}

func (g *group) nodeName(n int) string { return g.monitor.nodes[n].name }

// mayLackEntries returns the nodes that may lack entries which they have acknowledged: those whose data a fault may
// have destroyed, and those whose log was deleted and that have not acked up to its former end again.
func (g *group) mayLackEntries() nodeSet {
	all := g.monitor.mayLoseState
	for n, r := range g.replicas {
		if !r.lastAcked.Covers(r.ackedAtLogLoss) {
			all = all.with(n)
		}
	}
	return all
}

// An inFlightReply is a vote or an ack that is in flight. It counts towards a quorum only when it arrives.
type inFlightReply struct {
	kind     inboxKind // 0 for none
	group    string
	from, to int
	vote     vote     // if kind is voteInbox
	acked    position // if kind is ackInbox
	end      int      // offset of the message's end in its connection's byte stream
}

// onReplyArrived applies an inFlightReply whose message has arrived.
func (g *group) onReplyArrived(r inFlightReply) {
	if r.kind == voteInbox {
		g.countVote(r.from, r.to, r.vote)
		return
	}
	key := termAndNode{r.acked.Term, r.from}
	g.acked[key] = max(g.acked[key], r.acked.Index)
}

func describe(p position) string { return fmt.Sprintf("entry %d of term %d", p.Index, p.Term) }

// A nodeSet is a bit set of node indexes.
type nodeSet uint64

func (s nodeSet) with(n int) nodeSet { return s | 1<<n }
func (s nodeSet) has(n int) bool     { return s&(1<<n) != 0 }
func (s nodeSet) size() int          { return bits.OnesCount64(uint64(s)) }

func (s nodeSet) nodes() (all []int) {
	for ; s != 0; s &= s - 1 {
		all = append(all, bits.TrailingZeros64(uint64(s)))
	}
	return all
}
