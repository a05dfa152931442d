package raft

import "slices"

// maxFailedElections is how many elections in a row a healthy quorum may waste. A member with an
// old log wastes one, and a split vote another. Both are more likely in a large group.
func maxFailedElections(members int) int { return max(5, 3*members-4) }

// A ballot is a candidate's election, with the answers that have arrived.
type ballot struct {
	last              position // of the candidate's log
	answered, granted set
	empty             set // have no log
}

// claimTerm checks the term of a node's message. If it binds, the node must have stored it before.
func (g *group) claimTerm(node int, term uint64, binds bool, at stamp) {
	r := &g.replicas[node]
	switch {
	case binds && term <= r.lostTerm:
		g.giveUp(lostState)
	case term < r.term && at.after(r.termAt):
		g.blame(node, TermWentBack, "went back to term %d after it had voted in term %d", term, r.term)
	case binds && term > r.term:
		r.term, r.termAt = term, at
	}
}

// cast records a vote, and reports whether it is new.
func (g *group) cast(voter, candidate int, term uint64) bool {
	earlier, voted := g.votes[inTerm{term, voter}]
	if voted && earlier != candidate {
		g.blame(voter, TwoVotes, "voted for both %s and %s in term %d", g.node(earlier), g.node(candidate), term)
	}
	g.votes[inTerm{term, voter}] = candidate
	return !voted
}

func (g *group) campaigned(candidate int, v voteRequest, at stamp) {
	g.claimTerm(candidate, v.term, true, at)
	if r := g.replicas[candidate]; v.term > r.held.Term {
		g.checkKept(candidate, v.last)
	}
	if g.cast(candidate, candidate, v.term) {
		self := set(0).with(candidate)
		b := ballot{last: v.last, answered: self, granted: self}
		if v.last.Index == 0 && g.forgetful().has(candidate) {
			b.empty = self
		}
		g.ballots[inTerm{v.term, candidate}] = b
		g.tell(Campaign, candidate, g.leader())
	}
}

func (g *group) voted(voter, candidate int, v vote, at stamp) receipt {
	g.claimTerm(voter, v.term, v.granted, at)
	sent := receipt{kind: forVotes, group: g.name, from: voter, to: candidate, vote: v}
	if !v.granted {
		return sent
	}
	if g.cast(voter, candidate, v.term) {
		b, known := g.ballots[inTerm{v.term, candidate}]
		if r := g.replicas[voter]; known && v.term > r.held.Term && !b.last.Covers(r.safe) {
			g.blame(voter, StaleVote, "had acknowledged the committed %s, and voted for %s, whose log ends with %s",
				describe(r.safe), g.node(candidate), describe(b.last))
		}
		g.tell(Vote, voter, candidate)
	}
	return sent
}

// count adds a vote that has arrived to its ballot.
func (g *group) count(voter, candidate int, v vote) {
	key := inTerm{v.term, candidate}
	b, known := g.ballots[key]
	if !known {
		return
	}
	c, before := g.config(), b.answered&^b.empty
	if b.answered = b.answered.with(voter); v.granted {
		b.granted = b.granted.with(voter)
	}
	if v.empty {
		b.empty = b.empty.with(voter)
	}
	g.ballots[key] = b
	settled := c.complete() && c.changedAt <= g.committed.Index && g.forgetful() == 0
	late := v.term < g.replicas[candidate].term // a healed link delivers the requests of many terms at once
	if !g.m.calm || !settled || late || v.term <= g.newest || c.quorum(before) || !c.quorum(b.answered&^b.empty) {
		return
	}
	if g.failedElections++; g.failedElections > maxFailedElections(c.members.size()) {
		g.violate(ElectionStalled, "%d elections in a row had no winner, although a quorum took part in each",
			maxFailedElections(c.members.size()))
	}
}

// elected checks a leader's first message.
func (g *group) elected(leader int, a appendEntry) reign {
	b, seen := g.ballots[inTerm{a.term, leader}]
	r := reign{leader: leader, base: a.previous, forgetful: !seen || b.granted&g.forgetful() != 0}
	logged, announced := g.entries[b.last].config, config{}
	if len(a.parts) > 0 && a.previous == b.last {
		announced = g.entries[a.last()].config
	}
	c := announced
	if seen && !g.m.lax && logged.complete() && logged.members.has(leader) {
		if c = logged; announced.known() && announced.members != logged.members {
			g.blame(leader, MembersDiffer, "took %s for the members when it was elected, but by its log they are %s",
				g.m.list(announced.members), g.m.list(logged.members))
		}
	}
	if seen && c.known() && !c.elects(b.granted) {
		g.blame(leader, NoMajority, "became the leader of term %d with the votes of %s; the members are %s", a.term,
			g.m.list(b.granted), g.m.list(c.members))
	}
	// Since 2.15 a node without a log helps to win only if all members agree.
	if seen && !g.m.lax && c.complete() && !c.quorum(b.granted&^b.empty) && c.members&^b.granted != 0 {
		r.forgetful = g.m.distrusted != 0
	}
	holds := func(x replica) bool { return x.held.Index > 0 }
	if r.forgetful && r.base.Index == 0 && !slices.ContainsFunc(g.replicas, holds) {
		g.committed, g.committedIn = position{}, 0 // all members have lost their memory: the log begins anew
	}
	if a.term > g.committedIn {
		g.checkComplete(a.term, r, g.committed)
	}
	g.newest, g.failedElections = max(g.newest, a.term), 0
	return r
}

// checkComplete checks that a leader was elected with an entry that an earlier one has committed.
func (g *group) checkComplete(term uint64, r reign, committed position) {
	if !g.lacks(r.base, committed) {
		return
	}
	if r.forgetful {
		g.giveUp(lostState)
	}
	g.violate(StaleLeader, "%s became the leader of term %d without the committed %s; its log ended with %s",
		g.node(r.leader), term, describe(committed), describe(r.base))
}

// leader returns that of the highest term, or [Nobody].
func (g *group) leader() int {
	if r, ok := g.reigns[g.newest]; ok {
		return r.leader
	}
	return Nobody
}
