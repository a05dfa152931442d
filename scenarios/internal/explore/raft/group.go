package raft

import (
	"fmt"
	"maps"
	"math/bits"
	"slices"
	"strings"
)

// MetaGroup is the name of the group that assigns streams and consumers to the others.
const MetaGroup = "_meta_"

// A group is what the traffic has shown of a Raft group. It has gaps: a node sends nothing while no
// other one listens.
type group struct {
	groupID
	m *Monitor

	replicas []replica
	entries  map[position]entry // of all logs
	reigns   map[uint64]reign   // by term
	newest   uint64             // the highest term with a leader
	votes    map[inTerm]int     // for whom
	ballots  map[inTerm]ballot  // by candidate
	acked    map[inTerm]uint64  // the highest index that the leader has heard of

	committed   position
	committedIn uint64 // the term of the leader that said so

	failedElections int
	over            bool   // no rule applies any more
	excuse          string // why, unless a rule was broken
}

type inTerm struct {
	term uint64
	node int
}

// A replica is what a node has promised to a group.
type replica struct {
	term       uint64 // the highest in which it voted or led
	termAt     stamp
	held       position // the highest that it acknowledged, or sent as a leader
	heldAt     stamp
	safe       position // the highest committed entry that it held
	catchingUp bool

	lostTerm uint64   // its term when it lost its votes
	lostLog  position // what it held when it lost its log
}

// A reign is the term of a leader.
type reign struct {
	leader     int
	base, last position // of its log, at its election and now
	commit     uint64
	forgetful  bool // a voter had lost entries
}

func newGroup(m *Monitor, id groupID) *group {
	return &group{groupID: id, m: m, replicas: make([]replica, len(m.nodes)), entries: map[position]entry{},
		reigns: map[uint64]reign{}, votes: map[inTerm]int{}, ballots: map[inTerm]ballot{}, acked: map[inTerm]uint64{}}
}

func (g *group) clone(m *Monitor) *group {
	c := *g
	c.m, c.replicas, c.entries, c.reigns = m, slices.Clone(g.replicas), maps.Clone(g.entries), maps.Clone(g.reigns)
	c.votes, c.ballots, c.acked = maps.Clone(g.votes), maps.Clone(g.ballots), maps.Clone(g.acked)
	return &c
}

// violate reports a broken rule. All that follows from it would be noise.
func (g *group) violate(code, format string, args ...any) {
	if g.over {
		return
	}
	text := fmt.Sprintf(format, args...)
	g.over, g.m.violations = true, append(g.m.violations,
		Violation{code, "In " + g.m.title(g.name) + ", " + text + ".", "in " + g.kind() + ", " + text})
}

// kind is the same for all groups of streams, and for all of consumers.
func (g *group) kind() string {
	switch {
	case g.name == MetaGroup:
		return "the meta group"
	case strings.HasPrefix(g.name, "C-"):
		return "the group of a consumer"
	}
	return "the group of a stream"
}

// giveUp ends the rules for a group that has left what Raft assumes.
func (g *group) giveUp(why string) {
	if !g.over {
		g.over, g.excuse = true, why
	}
}

const lostState = "a member lost its log or its votes"

// blame reports a broken rule, unless a fault has taken the node's data.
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

// A receipt is an answer that counts when it arrives.
type receipt struct {
	kind     inboxKind // 0 for none
	group    string
	from, to int
	vote     vote
	acked    position
	end      int // in the bytes of its connection
}

func (g *group) received(r receipt) {
	if r.kind == forVotes {
		g.count(r.from, r.to, r.vote)
		return
	}
	key := inTerm{r.acked.Term, r.from}
	g.acked[key] = max(g.acked[key], r.acked.Index)
}

func describe(p position) string { return fmt.Sprintf("entry %d of term %d", p.Index, p.Term) }

// A set has nodes, by their numbers.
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
