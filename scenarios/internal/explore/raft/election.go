package raft

// This file checks elections: a node votes once per term and never goes back to an earlier term, a leader has a
// quorum of votes and every committed entry, and a healthy quorum eventually elects a leader.

import "slices"

// maxFailedElections returns how many consecutive elections a healthy quorum may fail to decide. An election
// can legitimately fail because the candidate's log is stale or the vote is split, and both are more likely in
// a large group.
func maxFailedElections(members int) int { return max(5, 3*members-4) }

// A ballot is one candidate's election in one term, with the responses that have reached the candidate.
type ballot struct {
	last              position // the end of the candidate's log
	answered, granted set
	empty             set // voters with an empty log
}

// checkTerm checks that the term of a node's message is not below the node's earlier terms. binds says whether
// the node must have persisted the term before sending, as for a granted vote but not a refusal. A node that
// lost its stored vote may vote again in an old term, so the monitor then gives up on the group.
func (g *group) checkTerm(node int, term uint64, binds bool, at stamp) {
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

// campaigned processes a vote request, which includes the candidate's vote for itself.
func (g *group) campaigned(candidate int, v voteRequest, at stamp) {
	g.checkTerm(candidate, v.term, true, at)
	if r := g.replicas[candidate]; v.term > r.held.Term {
		g.checkLogLength(candidate, v.last)
	}
	if g.cast(candidate, candidate, v.term) {
		self := set(0).with(candidate)
		b := ballot{last: v.last, answered: self, granted: self}
		if v.last.Index == 0 && g.forgetful().has(candidate) {
			b.empty = self
		}
		g.ballots[inTerm{v.term, candidate}] = b
		g.emit(Campaign, candidate, g.leader())
	}
}

// voted processes a vote response when it is sent.
func (g *group) voted(voter, candidate int, v vote, at stamp) receipt {
	g.checkTerm(voter, v.term, v.granted, at)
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
		g.emit(Vote, voter, candidate)
	}
	return sent
}

// count adds a vote that has arrived to its ballot, and checks that elections make progress. In a healthy group
// with stable membership, an election counts as failed once a quorum has responded; elected resets the count.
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
	if !g.m.expectLeaders || !settled || late || v.term <= g.newest || c.quorum(before) || !c.quorum(b.answered&^b.empty) {
		return
	}
	if g.failedElections++; g.failedElections > maxFailedElections(c.members.size()) {
		g.violate(ElectionStalled, "%d elections in a row had no winner, although a quorum took part in each",
			maxFailedElections(c.members.size()))
	}
}

// elected checks the election behind a leader's first message in a term, and returns the new leaderTerm.
func (g *group) elected(leader int, a appendEntry) leaderTerm {
	b, seen := g.ballots[inTerm{a.term, leader}]
	r := leaderTerm{leader: leader, base: a.previous, forgetful: !seen || b.granted&g.forgetful() != 0}
	// The membership is the one in the candidate's log if that can be trusted, and otherwise the one that the
	// leader's first entry announces.
	logged, announced := g.entries[b.last].config, config{}
	if len(a.parts) > 0 && a.previous == b.last {
		announced = g.entries[a.last()].config
	}
	c := announced
	if seen && !g.m.before215 && logged.complete() && logged.members.has(leader) {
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
	if seen && !g.m.before215 && c.complete() && !c.quorum(b.granted&^b.empty) && c.members&^b.granted != 0 {
		r.forgetful = g.m.distrusted != 0
	}
	holds := func(x replica) bool { return x.held.Index > 0 }
	if r.forgetful && r.base.Index == 0 && !slices.ContainsFunc(g.replicas, holds) {
		g.committed, g.committedIn = position{}, 0 // every member has lost its log, so the log starts over
	}
	if a.term > g.committedIn {
		g.checkComplete(a.term, r, g.committed)
	}
	g.newest, g.failedElections = max(g.newest, a.term), 0
	return r
}

// checkComplete checks Raft's leader completeness: the leader of term must have been elected with the entry
// that an earlier leader committed.
func (g *group) checkComplete(term uint64, r leaderTerm, committed position) {
	if !g.lacks(r.base, committed) {
		return
	}
	if r.forgetful {
		g.giveUp(lostState)
	}
	g.violate(StaleLeader, "%s became the leader of term %d without the committed %s; its log ended with %s",
		g.node(r.leader), term, describe(committed), describe(r.base))
}

// leader returns the leader of the highest term that had one, or [Nobody].
func (g *group) leader() int {
	if r, ok := g.leaderTerms[g.newest]; ok {
		return r.leader
	}
	return Nobody
}
