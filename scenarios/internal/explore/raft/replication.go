package raft

import (
	"maps"
	"slices"
)

// appended takes an entry or a heartbeat of a leader.
func (g *group) appended(leader int, a appendEntry, at stamp) {
	g.claimTerm(leader, a.term, true, at)
	r, reigns := g.reigns[a.term]
	if reigns && r.leader != leader {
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
	if !reigns {
		r = g.elected(leader, a)
	}
	if a.last().Covers(r.last) {
		r.last = a.last()
	}
	commits := a.commit > r.commit
	r.commit = max(r.commit, a.commit)
	g.reigns[a.term] = r
	g.hold(leader, a.last(), at)
	if commits {
		g.commit(a)
	}
	kind, peer := momentOf(a, !reigns, fresh, commits), Nobody
	if kind == MembershipChange {
		peer = g.nodeOf(string(a.parts[0].data))
	}
	g.tell(kind, leader, peer)
}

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

// commit checks what a leader calls committed.
func (g *group) commit(a appendEntry) {
	p, known := g.at(a.previous, a.commit)
	if !known || p.Index <= g.committed.Index && !g.lacks(g.committed, p) {
		return
	}
	terms := slices.Sorted(maps.Keys(g.reigns))
	// A leader may have inherited the commit from one that did not live to tell.
	if !slices.ContainsFunc(terms, func(t uint64) bool { return p.Term <= t && t <= a.term && g.hadQuorum(t, p) }) {
		r := g.reigns[a.term]
		g.blame(r.leader, NoQuorum, "committed %s when it knew only %s to have it; the members are %s", describe(p),
			g.m.list(g.holders(a.term, p.Index)), g.m.list(g.entries[r.last].config.members))
	}
	for _, t := range terms {
		if t > a.term {
			g.checkComplete(t, g.reigns[t], p)
		}
	}
	if p.Index > g.committed.Index {
		g.committed, g.committedIn = p, a.term
		for n := range g.replicas {
			g.secure(n)
		}
	}
}

// holders returns the leader of a term, and the nodes that have told it of their logs up to an
// index.
func (g *group) holders(term, index uint64) set {
	s := set(0).with(g.reigns[term].leader)
	for n := range g.replicas {
		if g.acked[inTerm{term, n}] >= index {
			s = s.with(n)
		}
	}
	return s
}

// hadQuorum reports whether the leader of a term may have committed p. Any membership since p
// counts.
func (g *group) hadQuorum(term uint64, p position) bool {
	holders := g.holders(term, p.Index)
	for last := g.reigns[term].last; last.Index >= p.Index; last.Index-- {
		e := g.entries[last]
		old := config{members: e.config.before, size: e.config.before.size()}
		byOldMembers := g.m.lax && old.known() && old.quorum(holders)
		if !e.config.known() || e.config.quorum(holders) || byOldMembers {
			return true
		}
		last.Term = e.previousTerm
	}
	return false
}

// acknowledged takes a follower's word that its log ends with last. It is void if the follower has
// voted in a later term.
func (g *group) acknowledged(follower, leader int, last position, at stamp) receipt {
	r := &g.replicas[follower]
	if reign, ok := g.reigns[last.Term]; !ok || reign.leader != leader || last.Term < r.term && at.after(r.termAt) {
		return receipt{}
	}
	if g.hold(follower, last, at); r.catchingUp {
		r.catchingUp = false
		g.tell(CaughtUp, follower, leader)
	}
	return receipt{kind: forAcks, group: g.name, from: follower, to: leader, acked: last}
}

func (g *group) hold(node int, last position, at stamp) {
	if r := &g.replicas[node]; !r.held.Covers(last) {
		r.held, r.heldAt = last, at
		g.secure(node)
	}
}

// secure notes that a node has all committed entries, if it has. It must keep them from then on.
func (g *group) secure(node int) {
	r := &g.replicas[node]
	if r.held.Index >= g.committed.Index && (r.held.Term == g.committed.Term || r.held.Term >= g.committedIn) {
		r.safe = g.committed
	}
}

// checkKept checks the end of a node's log.
func (g *group) checkKept(node int, last position) {
	if safe := g.replicas[node].safe; last.Index < safe.Index {
		g.blame(node, CommitLost, "lost the committed %s, which it had acknowledged; its log ends with %s",
			describe(safe), describe(last))
	}
}

// fellBehind takes a follower's request for the entries after last.
func (g *group) fellBehind(follower, leader int, last position, at stamp) {
	if at.after(g.replicas[follower].heldAt) {
		g.checkKept(follower, last)
	}
	g.replicas[follower].catchingUp = true
	g.tell(CatchUp, follower, leader)
}

// caughtUp takes an entry or a snapshot that a leader has sent for such a request.
func (g *group) caughtUp(follower, leader int, a appendEntry) {
	if a.isSnapshot() {
		g.tell(SnapshotSent, follower, leader)
	} else if len(a.parts) > 0 {
		g.record(leader, a)
		g.tell(CatchUpEntry, follower, leader)
	}
}
