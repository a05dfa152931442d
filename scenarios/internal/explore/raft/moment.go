package raft

import "fmt"

// A Kind is a step of the protocol.
type Kind string

// Kinds of moments. Each comment names the node, and then its peer.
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
	CatchUp          Kind = "catch-up"          // the follower that asks for it; the leader
	CatchUpEntry     Kind = "catch-up entry"    // the follower that is sent one; the leader
	SnapshotSent     Kind = "snapshot sent"     // the follower; the leader
	CaughtUp         Kind = "caught up"         // the follower; the leader
	StreamCatchUp    Kind = "stream catch-up"   // the replica that fetches messages; the one that serves it
	SnapshotWrite    Kind = "snapshot write"    // a node that writes or installs one; the leader
	Truncation       Kind = "truncation"        // a node that cuts its log; the leader
	LogLine          Kind = "log line"          // the node that has written it; the meta leader
	FileChange       Kind = "file change"       // a node that changes any file; the leader of the file's group
)

// Nobody stands for a node that is not known.
const Nobody = -1

// A Moment is a step that a group is taking.
type Moment struct {
	Kind       Kind
	Group      string // [MetaGroup], or it begins with "S-" for a stream and "C-" for a consumer
	Node, Peer int
	Members    []int // nil if they are not known
	Asset      Asset
	// Detail is the text of a LogLine, or the operation and the kind of file of a FileChange.
	Detail string
}

// An Asset is the stream or the consumer that a group replicates. The meta group has the zero value.
type Asset struct{ Account, Stream, Consumer string }

func (g *group) tell(kind Kind, node, peer int) { g.tellDetail(kind, node, peer, "") }

func (g *group) tellDetail(kind Kind, node, peer int, detail string) {
	if g.m.OnMoment != nil {
		g.m.OnMoment(Moment{kind, g.name, node, peer, g.config().members.nodes(), g.m.assets[g.name], detail})
	}
}

// States describes each group without names, terms and indexes, so that there are few different
// ones.
func (m *Monitor) States() (states []string) {
	for _, g := range m.groups {
		if g.config().known() {
			states = append(states, g.state())
		}
	}
	return states
}

func (g *group) state() string {
	const many = 3
	c, r := g.config(), g.reigns[g.newest]
	var highest uint64
	var deposed, diverged, catchingUp int
	for _, n := range c.members.nodes() {
		x := g.replicas[n]
		highest = max(highest, x.term)
		if old, led := g.reigns[x.term]; led && old.leader == n && x.held.Term < g.newest {
			deposed++
		}
		if x.held.Term < g.newest && !r.base.Covers(x.held) {
			diverged++
		}
		if x.catchingUp {
			catchingUp++
		}
	}
	return fmt.Sprintf("%s: %d members, changing %t, %d terms without a leader, %d without a commit, "+
		"%d deposed, %d diverged, %d catching up, %d forgetful", g.kind(), c.size, c.changedAt > g.committed.Index,
		min(many, highest-min(highest, g.newest)), min(many, g.newest-g.committed.Term), deposed, diverged, catchingUp,
		(g.forgetful() & c.members).size())
}
