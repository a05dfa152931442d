package raft

import (
	"maps"
	"slices"
)

// This file checks log replication: a term has one leader, a leader commits only entries that a quorum has
// acked, and a node keeps the committed entries that it has acked.
//
// The monitor (monitor.go) calls these methods as it decodes the traffic between the nodes. For each node it tracks
// two log positions: lastAcked is the highest entry that the node has acked, and mustKeep is the highest committed
// entry that it has held, and so must keep. Only a group's first violation is reported. Each method also emits the
// protocol event that it saw, at which the explorer may inject a fault.

// onAppendEntries processes a leader's AppendEntries message, which is an entry or a heartbeat.
func (g *group) onAppendEntries(leader int, a appendEntry, at sendStamp) {
	g.checkTerm(leader, a.term, true /* persisted */, at)
	tenure, hasLeader := g.leaderTerms[a.term]
	if hasLeader && tenure.leader != leader {
		if g.monitor.mayLoseState != 0 { // a node that lost its stored vote may have voted twice
			g.stopChecking(reasonLostState) // silences the violation below
		}
		g.reportViolation(TwoLeaders, "both %s and %s were the leader of term %d",
			g.nodeName(tenure.leader), g.nodeName(leader), a.term)
		return
	}
	isNewEntry := false
	if len(a.parts) > 0 {
		isNewEntry = g.recordEntry(leader, a)
	}
	if !hasLeader {
		tenure = g.onElected(leader, a)
	}
	if a.last().Covers(tenure.last) { // Covers is Raft's "at least as up to date as"
		tenure.last = a.last()
	}
	advancesCommit := a.commit > tenure.commit
	tenure.commit = max(tenure.commit, a.commit)
	g.leaderTerms[a.term] = tenure
	g.advanceLastAcked(leader, a.last(), at)
	if advancesCommit {
		g.checkCommit(a)
	}
	kind, peer := eventKindOf(a, !hasLeader, isNewEntry, advancesCommit), UnknownNode
	if kind == MembershipChange { // the entry's data is the ID of the added or removed peer
		peer = g.nodeOf(string(a.parts[0].data))
	}
	g.emit(kind, leader, peer)
}

// eventKindOf classifies an AppendEntries message, given whether it is the first of its term, carries a new entry,
// and advances the commit index.
func eventKindOf(a appendEntry, first, isNewEntry, advancesCommit bool) Kind {
	switch {
	case first:
		return Elected
	case isNewEntry && (a.parts[0].kind == partAdd || a.parts[0].kind == partRemove):
		return MembershipChange
	case isNewEntry && a.parts[0].kind == partTransfer:
		return Transfer
	case isNewEntry:
		return Append
	case advancesCommit:
		return Commit
	}
	return Heartbeat
}

// checkCommit checks the commit index that a leader announces in a.
func (g *group) checkCommit(a appendEntry) {
	committed, known := g.positionInLog(a.previous, a.commit)
	if !known {
		return // the monitor has not seen the entry
	}
	if committed.Index <= g.committed.Index && !g.logLacks(g.committed, committed) {
		return // nothing new: the entry is in the log that is known to be committed
	}
	terms := slices.Sorted(maps.Keys(g.leaderTerms))
	// The quorum may have formed under an earlier leader, which was deposed before it could announce the
	// commit.
	hadQuorumIn := func(t uint64) bool { return committed.Term <= t && t <= a.term && g.hadQuorum(t, committed) }
	if !slices.ContainsFunc(terms, hadQuorumIn) {
		tenure := g.leaderTerms[a.term]
		// Unlike reportViolation, reportNodeViolation stops checking instead if a fault may have destroyed the node's data.
		g.reportNodeViolation(tenure.leader, NoQuorum, "committed %s when it knew only %s to have it; the members are %s",
			describe(committed), g.monitor.formatNodes(g.holders(a.term, committed.Index)),
			g.monitor.formatNodes(g.entries[tenure.last].config.members))
	}
	// Leaders of later terms may have been elected before this announcement was seen. They must have the entry too.
	for _, t := range terms {
		if t > a.term {
			g.checkComplete(t, g.leaderTerms[t], committed)
		}
	}
	if committed.Index > g.committed.Index {
		g.committed, g.committedInTerm = committed, a.term
		for n := range g.replicas {
			g.advanceMustKeep(n)
		}
	}
}

// holders returns the leader of term, and the nodes whose ack of index or later has reached that leader.
func (g *group) holders(term, index uint64) nodeSet {
	s := nodeSet(0).with(g.leaderTerms[term].leader)
	for n := range g.replicas {
		if g.acked[termAndNode{term, n}] >= index {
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
		old := config{members: e.config.previousMembers, size: e.config.previousMembers.size()}
		// A server older than 2.15 may still count by the members from before the last change.
		byOldMembers := g.monitor.hasPre215Server && old.known() && old.isQuorum(holders)
		if !e.config.known() || e.config.isQuorum(holders) || byOldMembers {
			return true
		}
		last.Term = e.previousTerm // with the decrement of the index, this steps back to the previous entry
	}
	return false
}

// onAckSent processes a follower's ack of its log up to last, when the ack is sent. The ack is ignored if
// the follower had already voted in a later term.
func (g *group) onAckSent(follower, leader int, last position, at sendStamp) inFlightReply {
	r := &g.replicas[follower]
	if t, ok := g.leaderTerms[last.Term]; !ok || t.leader != leader {
		return inFlightReply{} // the ack does not go to the leader of the entry's term
	}
	// Messages can overtake each other, so an ack that was sent after the vote may still predate it.
	if last.Term < r.term && at.createdAfter(r.termStamp) {
		return inFlightReply{}
	}
	g.advanceLastAcked(follower, last, at)
	if r.catchingUp {
		r.catchingUp = false
		g.emit(CaughtUp, follower, leader)
	}
	return inFlightReply{kind: ackInbox, group: g.name, from: follower, to: leader, acked: last}
}

// advanceLastAcked records that the node's log reaches at least last.
func (g *group) advanceLastAcked(node int, last position, at sendStamp) {
	if r := &g.replicas[node]; !r.lastAcked.Covers(last) {
		r.lastAcked, r.lastAckedStamp = last, at
		g.advanceMustKeep(node)
	}
}

// advanceMustKeep advances the node's mustKeep position if the node holds all committed entries. The node must keep
// them from then on.
func (g *group) advanceMustKeep(node int) {
	r := &g.replicas[node]
	// A long enough log could still be a diverged branch. It cannot be if it comes from the leader that wrote the
	// committed entry, from the leader that committed it, or from a later leader.
	onCommittedBranch := r.lastAcked.Term == g.committed.Term || r.lastAcked.Term >= g.committedInTerm
	if r.lastAcked.Index >= g.committed.Index && onCommittedBranch {
		r.mustKeep = g.committed
	}
}

// checkLogLength checks that a log ending with last is long enough to have the node's mustKeep position.
func (g *group) checkLogLength(node int, last position) {
	if mustKeep := g.replicas[node].mustKeep; last.Index < mustKeep.Index {
		g.reportNodeViolation(node, CommitLost, "lost the committed %s, which it had acknowledged; its log ends with %s",
			describe(mustKeep), describe(last))
	}
}

// catchUpRequested processes a follower's catch-up request for the entries after last.
func (g *group) catchUpRequested(follower, leader int, last position, at sendStamp) {
	if at.createdAfter(g.replicas[follower].lastAckedStamp) { // otherwise the request may predate the ack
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
		g.recordEntry(leader, a)
		g.emit(CatchUpEntry, follower, leader)
	}
}
