package raft

// This file checks elections: a node votes once per term and never goes back to an earlier term, a leader has a
// quorum of votes and every committed entry, and a healthy quorum eventually elects a leader.
//
// The monitor (monitor.go) decodes the Raft traffic of a simulated cluster, and calls these methods. Nodes are
// indexes, a nodeSet is a bit set of them, and a position is a term with a log index. The membership (config) is
// inferred from the traffic. It is known once its size is, and complete once as many members are known as its size.
//
// Raft's guarantees assume that nodes keep their data. If a node that may have lost data can explain a violation,
// reporting it would be a false positive. The monitor then calls stopChecking, after which reportViolation reports
// nothing for the group. reportNodeViolation does so by itself if a fault may have destroyed the blamed node's data.
// monitor.mayLoseState is the set of such nodes, and mayLackEntries adds the nodes that have lost their log and not yet
// regained what they had acknowledged.

import "slices"

// maxFailedElections returns how many consecutive elections a healthy quorum may fail to decide. An election
// can legitimately fail because the candidate's log is stale or the vote is split, and both are more likely in
// a large group. The limit is 5 for three members, and 11 for five.
func maxFailedElections(members int) int { return max(5, 3*members-4) }

// A ballot is one candidate's election in one term, with the responses that have reached the candidate.
type ballot struct {
	last              position // the end of the candidate's log
	answered, granted nodeSet
	emptyLog          nodeSet // voters with an empty log
}

// checkTerm checks that the term of a node's message is not below the node's earlier terms. persisted says whether
// the node must have persisted the term before sending, as for a granted vote but not a refusal. A node that
// lost its stored vote may vote again in an old term, so the monitor then gives up on the group.
func (g *group) checkTerm(node int, term uint64, persisted bool, at sendStamp) {
	r := &g.replicas[node]
	switch {
	// termAtVoteLoss is the node's term when its stored vote was deleted.
	case persisted && term <= r.termAtVoteLoss:
		g.stopChecking(reasonLostState)
	// A message with an older term may merely have been overtaken, so it must provably have been created later.
	case term < r.term && at.createdAfter(r.termStamp):
		g.reportNodeViolation(node, TermWentBack, "went back to term %d after it had voted in term %d", term, r.term)
	case persisted && term > r.term:
		r.term, r.termStamp = term, at
	}
}

// recordVote records a vote, and reports whether it is new.
func (g *group) recordVote(voter, candidate int, term uint64) bool {
	earlier, voted := g.votes[termAndNode{term, voter}]
	if voted && earlier != candidate {
		g.reportNodeViolation(voter, TwoVotes, "voted for both %s and %s in term %d",
			g.nodeName(earlier), g.nodeName(candidate), term)
	}
	g.votes[termAndNode{term, voter}] = candidate
	return !voted
}

// onVoteRequest processes a vote request, which includes the candidate's vote for itself.
func (g *group) onVoteRequest(candidate int, v voteRequest, at sendStamp) {
	g.checkTerm(candidate, v.term, true /* persisted */, at)
	// lastAcked is the highest entry that the node has acked. If it is of this term or a later one, it may be newer than
	// the request, and proves nothing about the log that the request describes.
	if r := g.replicas[candidate]; v.term > r.lastAcked.Term {
		g.checkLogLength(candidate, v.last)
	}
	if g.recordVote(candidate, candidate, v.term) {
		self := nodeSet(0).with(candidate)
		b := ballot{last: v.last, answered: self, granted: self}
		if v.last.Index == 0 && g.mayLackEntries().has(candidate) {
			b.emptyLog = self
		}
		g.ballots[termAndNode{v.term, candidate}] = b
		g.emit(Campaign, candidate, g.leader())
	}
}

// onVoteSent processes a vote response when it is sent.
func (g *group) onVoteSent(voter, candidate int, v vote, at sendStamp) inFlightReply {
	g.checkTerm(voter, v.term, v.granted, at)
	sent := inFlightReply{kind: voteInbox, group: g.name, from: voter, to: candidate, vote: v}
	if !v.granted {
		return sent
	}
	if g.recordVote(voter, candidate, v.term) {
		b, known := g.ballots[termAndNode{v.term, candidate}]
		// A voter must refuse a candidate whose log is less up to date than mustKeep, the highest committed entry that the
		// voter has held. The check is skipped if the voter has since acked an entry of this term or a later one: mustKeep
		// may then be newer than the vote.
		if r := g.replicas[voter]; known && v.term > r.lastAcked.Term && !b.last.Covers(r.mustKeep) {
			g.reportNodeViolation(voter, StaleVote,
				"had acknowledged the committed %s, and voted for %s, whose log ends with %s",
				describe(r.mustKeep), g.nodeName(candidate), describe(b.last))
		}
		g.emit(Vote, voter, candidate)
	}
	return sent
}

// countVote adds a vote that has arrived to its ballot. Once a quorum has responded, the election counts as failed
// until onElected sees a winner.
func (g *group) countVote(voter, candidate int, v vote) {
	key := termAndNode{v.term, candidate}
	election, known := g.ballots[key]
	if !known {
		return
	}
	membership := g.config()
	hadQuorum := election.answeredByQuorum(membership)
	election.answered = election.answered.with(voter)
	if v.granted {
		election.granted = election.granted.with(voter)
	}
	if v.empty {
		election.emptyLog = election.emptyLog.with(voter)
	}
	g.ballots[key] = election

	completesQuorum := !hadQuorum && election.answeredByQuorum(membership)
	late := v.term < g.replicas[candidate].term // a healed link delivers the requests of many terms at once
	if !completesQuorum || late || !g.mustElectLeader(v.term) {
		return
	}
	g.failedElections++
	if limit := maxFailedElections(membership.members.size()); g.failedElections > limit {
		g.reportViolation(ElectionStalled, "%d elections in a row had no winner, although a quorum took part in each", limit)
	}
}

// answeredByQuorum reports whether a quorum has responded, not counting voters with an empty log.
func (b ballot) answeredByQuorum(membership config) bool {
	return membership.isQuorum(b.answered &^ b.emptyLog)
}

// mustElectLeader reports whether an election in term ought to have a winner. That requires that the monitor expects
// leaders at this time, the membership is complete and committed, no node may have lost entries, and neither term nor
// any later term has had a leader.
func (g *group) mustElectLeader(term uint64) bool {
	membership := g.config()
	stableMembers := membership.complete() && membership.changeIndex <= g.committed.Index
	return g.monitor.expectLeaders && stableMembers && g.mayLackEntries() == 0 && term > g.newestTerm
}

// onElected checks the election behind a leader's first message in a term, and returns the new leaderTerm.
func (g *group) onElected(leader int, first appendEntry) leaderTerm {
	// If the monitor did not see the election, it cannot rule out that a voter had lost entries.
	tenure := leaderTerm{leader: leader, lastAtElection: first.previous, mayLackCommits: true}
	if election, sawBallot := g.ballots[termAndNode{first.term, leader}]; sawBallot {
		membership := g.membershipAtElection(leader, election, first)
		if membership.known() && !membership.winsElection(election.granted) {
			g.reportNodeViolation(leader, NoMajority, "became the leader of term %d with the votes of %s; the members are %s",
				first.term, g.monitor.formatNodes(election.granted), g.monitor.formatNodes(membership.members))
		}
		tenure.mayLackCommits = g.winnerMayLackCommits(election, membership)
	}
	hasEntries := func(x replica) bool { return x.lastAcked.Index > 0 }
	if tenure.mayLackCommits && tenure.lastAtElection.Index == 0 && !slices.ContainsFunc(g.replicas, hasEntries) {
		g.committed, g.committedInTerm = position{}, 0 // every member has lost its log, so the log starts over
	}
	if first.term > g.committedInTerm {
		g.checkComplete(first.term, tenure, g.committed)
	}
	g.newestTerm = max(g.newestTerm, first.term)
	g.failedElections = 0
	return tenure
}

// membershipAtElection returns the membership in the winner's log if that can be trusted, and otherwise the
// membership that its first message announces. It reports a violation if it knows both and they differ.
func (g *group) membershipAtElection(leader int, election ballot, first appendEntry) config {
	var announced config
	if len(first.parts) > 0 && first.previous == election.last { // the message has the term's first entries
		announced = g.entries[first.last()].config
	}
	logged := g.entries[election.last].config
	// Servers before 2.15 also change the membership outside the log.
	if g.monitor.hasPre215Server || !logged.complete() || !logged.members.has(leader) {
		return announced
	}
	if announced.known() && announced.members != logged.members {
		g.reportNodeViolation(leader, MembersDiffer,
			"took %s for the members when it was elected, but by its log they are %s",
			g.monitor.formatNodes(announced.members), g.monitor.formatNodes(logged.members))
	}
	return logged
}

// winnerMayLackCommits reports whether lost data can explain that the winner of an election lacks committed entries.
func (g *group) winnerMayLackCommits(election ballot, membership config) bool {
	// Since 2.15, the vote of a node with an empty log counts only if all members grant their votes. If the leader
	// needed such a vote and won without unanimity, only a fault that destroyed data excuses missing entries.
	neededEmptyVoter := !membership.isQuorum(election.granted &^ election.emptyLog)
	unanimous := membership.members&^election.granted == 0
	if !g.monitor.hasPre215Server && membership.complete() && neededEmptyVoter && !unanimous {
		return g.monitor.mayLoseState != 0
	}
	return election.granted&g.mayLackEntries() != 0
}

// checkComplete checks Raft's leader completeness: the leader of term must have been elected with the entry
// that an earlier leader committed.
func (g *group) checkComplete(term uint64, tenure leaderTerm, committed position) {
	if !g.logLacks(tenure.lastAtElection, committed) {
		return
	}
	if tenure.mayLackCommits { // a voter may have lost the entry; giving up silences the violation below
		g.stopChecking(reasonLostState)
	}
	g.reportViolation(StaleLeader, "%s became the leader of term %d without the committed %s; its log ended with %s",
		g.nodeName(tenure.leader), term, describe(committed), describe(tenure.lastAtElection))
}

// leader returns the leader of the highest term that had one, or [UnknownNode].
func (g *group) leader() int {
	if r, ok := g.leaderTerms[g.newestTerm]; ok {
		return r.leader
	}
	return UnknownNode
}
