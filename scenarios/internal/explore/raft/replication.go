package raft

import (
	"maps"
	"slices"
)

// This file checks log replication: a term has one leader, a leader commits only entries that a quorum has
// acked, and a node keeps the committed entries that it has acked.

// appended processes a leader's AppendEntries message, which is an entry or a heartbeat.
func (g *group) appended(leader int, a appendEntry, at stamp) {
	g.checkTerm(leader, a.term, true, at)
	r, hasLeader := g.leaderTerms[a.term]
	if hasLeader && r.leader != leader {
		if g.m.distrusted != 0 {
			g.giveUp(lostState)
		}
		g.violate(TwoLeaders, "both %s and %s were the leader of term %d", g.node(r.leader), g.node(leader), a.term)
		return
	}
	fresh := false
	if len(a.parts) > 0 {
		fresh = g.record(leader, a)
	}
	if !hasLeader {
		r = g.elected(leader, a)
	}
	if a.last().Covers(r.last) {
		r.last = a.last()
	}
	commits := a.commit > r.commit
	r.commit = max(r.commit, a.commit)
	g.leaderTerms[a.term] = r
	g.hold(leader, a.last(), at)
	if commits {
		g.commit(a)
	}
	kind, peer := momentOf(a, !hasLeader, fresh, commits), Nobody
	if kind == MembershipChange {
		peer = g.nodeOf(string(a.parts[0].data))
	}
	g.emit(kind, leader, peer)
}

// momentOf classifies an AppendEntries message, given whether it is the first of its term, carries a new entry,
// and advances the commit index.
func momentOf(a appendEntry, first, fresh, commits bool) Kind {
	switch {
	case first:
		return Elected
	case fresh && (a.parts[0].kind == partAdd || a.parts[0].kind == partRemove):
		return MembershipChange
	case fresh && a.parts[0].kind == partTransfer:
		return Transfer
	case fresh:
		return Append
	case commits:
		return Commit
	}
	return Heartbeat
}

// commit checks the commit index that a leader announces in a.
func (g *group) commit(a appendEntry) {
	p, known := g.at(a.previous, a.commit)
	if !known || p.Index <= g.committed.Index && !g.lacks(g.committed, p) {
		return
	}
	terms := slices.Sorted(maps.Keys(g.leaderTerms))
	// The quorum may have formed under an earlier leader, which was deposed before it could announce the
	// commit.
	if !slices.ContainsFunc(terms, func(t uint64) bool { return p.Term <= t && t <= a.term && g.hadQuorum(t, p) }) {
		r := g.leaderTerms[a.term]
		g.blame(r.leader, NoQuorum, "committed %s when it knew only %s to have it; the members are %s", describe(p),
			g.m.list(g.holders(a.term, p.Index)), g.m.list(g.entries[r.last].config.members))
	}
	for _, t := range terms {
		if t > a.term {
			g.checkComplete(t, g.leaderTerms[t], p)
		}
	}
	if p.Index > g.committed.Index {
		g.committed, g.committedIn = p, a.term
		for n := range g.replicas {
			g.advanceSafe(n)
		}
	}
}

// holders returns the leader of term, and the nodes whose ack of index or later has reached that leader.
func (g *group) holders(term, index uint64) set {
	s := set(0).with(g.leaderTerms[term].leader)
	for n := range g.replicas {
		if g.acked[inTerm{term, n}] >= index {
			s = s.with(n)
		}
	}
	return s
}

// hadQuorum reports whether the leader of term may have had a quorum for p. The monitor does not know when the
// leader counted, so a quorum of any membership since p is enough, and so is an unknown membership.
func (g *group) hadQuorum(term uint64, p position) bool {
	holders := g.holders(term, p.Index)
	for last := g.leaderTerms[term].last; last.Index >= p.Index; last.Index-- {
		e := g.entries[last]
		old := config{members: e.config.before, size: e.config.before.size()}
		byOldMembers := g.m.before215 && old.known() && old.quorum(holders)
		if !e.config.known() || e.config.quorum(holders) || byOldMembers {
			return true
		}
		last.Term = e.previousTerm
	}
	return false
}

// acknowledged processes a follower's ack of its log up to last, when the ack is sent. The ack is ignored if
// the follower had already voted in a later term.
func (g *group) acknowledged(follower, leader int, last position, at stamp) receipt {
	r := &g.replicas[follower]
	if t, ok := g.leaderTerms[last.Term]; !ok || t.leader != leader || last.Term < r.term && at.after(r.termAt) {
		return receipt{}
	}
	if g.hold(follower, last, at); r.catchingUp {
		r.catchingUp = false
		g.emit(CaughtUp, follower, leader)
	}
	return receipt{kind: forAcks, group: g.name, from: follower, to: leader, acked: last}
}

// hold records that the node's log reaches at least last.
func (g *group) hold(node int, last position, at stamp) {
	if r := &g.replicas[node]; !r.held.Covers(last) {
		r.held, r.heldAt = last, at
		g.advanceSafe(node)
	}
}

// advanceSafe advances the node's safe position if the node holds all committed entries. The node must keep them
// from then on.
func (g *group) advanceSafe(node int) {
	r := &g.replicas[node]
	if r.held.Index >= g.committed.Index && (r.held.Term == g.committed.Term || r.held.Term >= g.committedIn) {
		r.safe = g.committed
	}
}

// checkLogLength checks that a log ending with last is long enough to have the node's safe position.
func (g *group) checkLogLength(node int, last position) {
	if safe := g.replicas[node].safe; last.Index < safe.Index {
		g.blame(node, CommitLost, "lost the committed %s, which it had acknowledged; its log ends with %s",
			describe(safe), describe(last))
	}
}

// catchUpRequested processes a follower's catch-up request for the entries after last.
func (g *group) catchUpRequested(follower, leader int, last position, at stamp) {
	if at.after(g.replicas[follower].heldAt) {
		g.checkLogLength(follower, last)
	}
	g.replicas[follower].catchingUp = true
	g.emit(CatchUp, follower, leader)
}

// catchUpSent processes an entry or a snapshot that a leader sends during a catch-up.
func (g *group) catchUpSent(follower, leader int, a appendEntry) {
	if a.isSnapshot() {
		g.emit(SnapshotSent, follower, leader)
	} else if len(a.parts) > 0 {
		g.record(leader, a)
		g.emit(CatchUpEntry, follower, leader)
	}
}
