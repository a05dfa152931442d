package raft

import "fmt"

// This file has what the Raft monitor tells the explorer, which searches for bugs with many simulated runs: protocol
// events at which to inject a fault, and abstract group states by which to recognize a run that reached something
// new.

// A Kind is a kind of Raft protocol event.
type Kind string

// The kinds of [Moment]. Each comment describes Moment.Node and, after the semicolon, Moment.Peer.
const (
	Join             Kind = "join"              // a node that creates the group's directory; the leader
	Campaign         Kind = "campaign"          // the candidate; the last leader
	Vote             Kind = "vote"              // a node that grants its vote; the candidate
	Elected          Kind = "elected"           // the leader
	Append           Kind = "append"            // the leader, whose entry has not arrived anywhere
	Commit           Kind = "commit"            // the leader, whose followers do not know it yet
	Heartbeat        Kind = "heartbeat"         // the leader
	MembershipChange Kind = "membership change" // the leader that proposes it; the node that it adds or removes
	Assignment       Kind = "assignment"        // the meta leader; the leader of the stream or consumer that it changes
	Transfer         Kind = "transfer"          // the leader that steps down
	CatchUp          Kind = "catch-up"          // the follower that requests a catch-up; the leader
	CatchUpEntry     Kind = "catch-up entry"    // the follower that is sent an entry; the leader
	SnapshotSent     Kind = "snapshot sent"     // the follower; the leader
	CaughtUp         Kind = "caught up"         // the follower; the leader
	StreamCatchUp    Kind = "stream catch-up"   // the replica that fetches messages; the replica that serves them
	SnapshotWrite    Kind = "snapshot write"    // the node that writes or installs a snapshot; the leader
	Truncation       Kind = "truncation"        // the node that truncates its log; the leader
	LogLine          Kind = "log line"          // the node that logged the line; the meta leader
	FileChange       Kind = "file change"       // a node that changes any file; the leader of the file's group
)

// UnknownNode stands for a node that is not known.
const UnknownNode = -1

// A Moment is a protocol event in a group. The explorer uses moments as triggers for faults.
type Moment struct {
	Kind       Kind
	Group      string // [MetaGroup], or it begins with "S-" for a stream and "C-" for a consumer
	Node, Peer int    // indexes in the topology, or UnknownNode; see the kinds
	Members    []int  // nil if they are not known
	Asset      Asset
	// Detail is the text of a LogLine, or the operation and the kind of file of a FileChange.
	Detail string
}

// An Asset is the stream or the consumer that a group replicates. The meta group has the zero value.
type Asset struct{ Account, Stream, Consumer string }

// emit passes an event of the group to [Monitor.OnMoment].
func (g *group) emit(kind Kind, node, peer int) { g.emitDetail(kind, node, peer, "") }

func (g *group) emitDetail(kind Kind, node, peer int, detail string) {
	if g.monitor.OnMoment != nil {
		g.monitor.OnMoment(Moment{Kind: kind, Group: g.name, Node: node, Peer: peer, Members: g.config().members.nodes(),
			Asset: g.monitor.assets[g.name], Detail: detail})
	}
}

// States returns an abstract description of each group's state, in no particular order, for use as coverage. It
// omits names, terms and indexes, so that the number of distinct states stays small.
func (m *Monitor) States() (states []string) {
	for _, g := range m.groups {
		if g.config().known() {
			states = append(states, g.state())
		}
	}
	return states
}

// state describes the group for [Monitor.States]. It compares each member's last acked entry with the
// newest leader's term, and counts the members that are:
//
//   - deposed: former leaders that have not yet acked an entry of the newest term;
//   - diverged: their log goes beyond the log with which the newest leader was elected (lastAtElection);
//   - forgetful: they may have lost entries that they had acked.
func (g *group) state() string {
	const many = 3                                       // caps the counts of terms
	c, newest := g.config(), g.leaderTerms[g.newestTerm] // the membership, and the newest term that had a leader
	var highestTerm uint64
	var deposed, diverged, catchingUp int
	for _, n := range c.members.nodes() {
		member := g.replicas[n]
		highestTerm = max(highestTerm, member.term)
		if old, led := g.leaderTerms[member.term]; led && old.leader == n && member.lastAcked.Term < g.newestTerm {
			deposed++
		}
		if member.lastAcked.Term < g.newestTerm && !newest.lastAtElection.Covers(member.lastAcked) {
			diverged++
		}
		if member.catchingUp {
			catchingUp++
		}
	}
	leaderlessTerms := highestTerm - min(highestTerm, g.newestTerm)
	termsWithoutCommit := g.newestTerm - g.committed.Term
	_, kind := g.kind() // a stored corpus has the hashes of these states
	return fmt.Sprintf("%s: %d members, changing %t, %d terms without a leader, %d without a commit, "+
		"%d deposed, %d diverged, %d catching up, %d forgetful", kind, c.size, c.changeIndex > g.committed.Index,
		min(many, leaderlessTerms), min(many, termsWithoutCommit), deposed, diverged, catchingUp,
		(g.mayLackEntries() & c.members).size())
}
