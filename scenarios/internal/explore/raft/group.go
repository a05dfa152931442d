package raft

import (
	"fmt"
	"maps"
	"math/bits"
	"slices"
	"strings"
)

// MetaGroup is the name of the JetStream meta group, which assigns streams and consumers to the other groups.
const MetaGroup = "_meta_"

// A group is the state of a Raft group as far as the traffic has revealed it. It can have gaps, because a node
// sends nothing while no other node is subscribed.
type group struct {
	groupID
	m *Monitor

	replicas    []replica             // by node
	entries     map[position]entry    // the entries of all nodes' logs
	leaderTerms map[uint64]leaderTerm // by term
	newest      uint64                // the highest term with a leader
	votes       map[inTerm]int        // the candidate that each node voted for in each term
	ballots     map[inTerm]ballot     // by term and candidate
	acked       map[inTerm]uint64     // the highest ack from each node that has reached the term's leader

	committed   position // the highest entry that a leader has announced as committed
	committedIn uint64   // the term of that leader

	failedElections int    // consecutive elections that a healthy quorum failed to decide
	unchecked       bool   // the group is no longer checked
	uncheckedWhy    string // why checking stopped; "" if it stopped at a violation
}

type inTerm struct {
	term uint64
	node int
}

// A replica records what one node has promised to a group through its votes and acks.
type replica struct {
	term       uint64 // the highest term in which the node voted or led
	termAt     stamp
	held       position // the highest entry that the node acked, or sent as leader
	heldAt     stamp
	safe       position // the highest committed entry that the node has held, and must keep
	catchingUp bool

	lostTerm uint64   // the node's term when its stored vote was deleted
	lostLog  position // the value of held when the node's log was deleted
}

// A leaderTerm describes one leader's term.
type leaderTerm struct {
	leader     int
	base, last position // the end of the leader's log at its election, and now
	commit     uint64
	forgetful  bool // a voter may have lost entries, so the leader may lack committed ones
}

func newGroup(m *Monitor, id groupID) *group {
	return &group{groupID: id, m: m, replicas: make([]replica, len(m.nodes)), entries: map[position]entry{},
		leaderTerms: map[uint64]leaderTerm{}, votes: map[inTerm]int{}, ballots: map[inTerm]ballot{},
		acked: map[inTerm]uint64{}}
}

func (g *group) clone(m *Monitor) *group {
	c := *g
	c.m, c.replicas, c.entries, c.leaderTerms = m, slices.Clone(g.replicas), maps.Clone(g.entries),
		maps.Clone(g.leaderTerms)
	c.votes, c.ballots, c.acked = maps.Clone(g.votes), maps.Clone(g.ballots), maps.Clone(g.acked)
	return &c
}

// violate records a violation and stops checking the group, because later violations would only be
// consequences.
func (g *group) violate(code, format string, args ...any) {
	if g.unchecked {
		return
	}
	text := fmt.Sprintf(format, args...)
	g.unchecked, g.m.violations = true, append(g.m.violations,
		Violation{code, "In " + g.m.title(g.name) + ", " + text + ".", "in " + g.kind() + ", " + text})
}

// kind describes the group without its name: the meta group, a stream's group or a consumer's group.
func (g *group) kind() string {
	switch {
	case g.name == MetaGroup:
		return "the meta group"
	case strings.HasPrefix(g.name, "C-"):
		return "the group of a consumer"
	}
	return "the group of a stream"
}

// giveUp stops checking a group for which Raft's assumptions no longer hold. Later calls to violate have no
// effect.
func (g *group) giveUp(why string) {
	if !g.unchecked {
		g.unchecked, g.uncheckedWhy = true, why
	}
}

const lostState = "a member lost its log or its votes"

// blame records a violation by node. If a fault may have destroyed the node's data, it gives up on the group
// instead.
func (g *group) blame(node int, code, format string, args ...any) {
	if g.m.distrusted.has(node) {
		g.giveUp(lostState)
	}
	g.violate(code, "%s %s", g.node(node), fmt.Sprintf(format, args...))
}

func (g *group) node(n int) string { return g.m.nodes[n].name }

// forgetful returns the nodes that may lack entries which they have acknowledged.
func (g *group) forgetful() set {
	all := g.m.distrusted
	for n, r := range g.replicas {
		if !r.held.Covers(r.lostLog) {
			all = all.with(n)
		}
	}
	return all
}

// A receipt is a vote or an ack that is in flight. It counts towards a quorum only when it arrives.
type receipt struct {
	kind     inboxKind // 0 for none
	group    string
	from, to int
	vote     vote
	acked    position
	end      int // offset of the message's end in its connection's byte stream
}

// received applies a receipt whose message has arrived.
func (g *group) received(r receipt) {
	if r.kind == forVotes {
		g.count(r.from, r.to, r.vote)
		return
	}
	key := inTerm{r.acked.Term, r.from}
	g.acked[key] = max(g.acked[key], r.acked.Index)
}

func describe(p position) string { return fmt.Sprintf("entry %d of term %d", p.Index, p.Term) }

// A set is a bit set of node indexes.
type set uint64

func (s set) with(n int) set { return s | 1<<n }
func (s set) has(n int) bool { return s&(1<<n) != 0 }
func (s set) size() int      { return bits.OnesCount64(uint64(s)) }

func (s set) nodes() (all []int) {
	for ; s != 0; s &= s - 1 {
		all = append(all, bits.TrailingZeros64(uint64(s)))
	}
	return all
}
