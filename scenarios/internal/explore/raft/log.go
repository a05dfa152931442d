package raft

// This file reconstructs the Raft logs and the membership from the entries that leaders send. A term and an
// index identify an entry, and each entry links to its predecessor. All logs of a group therefore form one
// tree, in which a log is the path back from its last entry, and diverged logs are branches.
//
// The monitor in this package uses the tree to check Raft's invariants from outside the servers.

import "slices"

// An entry is a Raft log entry, reduced to its checksum, its link to the previous entry, and the membership.
type entry struct {
	sum          uint32
	previousTerm uint64
	config       config // the membership once this entry is in the log
}

// A config is the membership of a group. The zero value means that the membership is unknown.
type config struct {
	members         nodeSet // a bit set of node indexes
	size            int     // the cluster size for quorums; exceeds the members while the meta group forms
	formingSize     int     // the configured size until the group first has that many members, then 0
	previousMembers nodeSet // the members before the last change
	changeIndex     uint64  // index of the last entry that added or removed a member
}

func (c config) known() bool { return c.size > 0 }

// complete reports whether all members that count towards the size are known.
func (c config) complete() bool { return c.known() && c.size == c.members.size() }

// isQuorum reports whether s is a majority. While some members are still unknown, any node counts.
func (c config) isQuorum(s nodeSet) bool {
	if c.complete() {
		s &= c.members
	}
	return s.size() > c.size/2
}

// winsElection reports whether the votes win an election. Adding a member to a forming group resets its size to the
// number of known members (nats-server's adjustClusterSizeAndQuorum), but a candidate that has not applied that entry
// still uses the configured size.
func (c config) winsElection(votes nodeSet) bool {
	return c.isQuorum(votes) || c.formingSize > 0 && votes.size() > c.formingSize/2
}

// config returns the membership at the end of the newest leader's log.
func (g *group) config() config { return g.entries[g.leaderTerms[g.newestTerm].last].config }

// nodeOf returns the node with a peer ID, or [UnknownNode].
func (g *group) nodeOf(peer string) int {
	return slices.IndexFunc(g.monitor.nodes, func(n node) bool { return n.peer == peer && n.domain == g.domain })
}

// members returns the nodes with the given peer IDs. It stops checking the group if an ID is unknown.
func (g *group) members(peers ...string) (s nodeSet) {
	for _, peer := range peers {
		n := g.nodeOf(peer)
		if n == UnknownNode {
			g.stopChecking("it got a member behind a leaf connection, or one with an unknown name")
			continue
		}
		s = s.with(n)
	}
	return s
}

// recordEntry adds the entry in a leader's message to the tree, and reports whether it is new. An entry consists of
// parts, the operations that were batched in it.
func (g *group) recordEntry(sender int, sent appendEntry) bool {
	old, known := g.entries[sent.last()]
	if known && (old.sum != sent.sum || old.previousTerm != sent.previous.Term) {
		g.reportNodeViolation(sender, EntriesDiffer, "sent an %s that differs from the one that was sent before",
			describe(sent.last()))
	}
	if old.config.known() {
		return false // otherwise process the entry again: its predecessor may have become known since
	}
	membership := g.entries[sent.previous].config
	for _, p := range sent.parts {
		switch p.kind {
		case partMembers:
			peers, size := decodeMembers(p.data)
			membership.members = g.members(peers...)
			membership.size = size
			membership.formingSize = max(membership.formingSize, size)
		case partAdd, partRemove:
			membership = g.changeMembership(sender, membership, p, sent)
		case partNormal:
			if g.name == MetaGroup && !known {
				g.recordAssignment(sender, p.data)
			}
		}
		if membership.members.size() >= membership.formingSize {
			membership.formingSize = 0
		}
	}
	g.entries[sent.last()] = entry{sum: sent.sum, previousTerm: sent.previous.Term, config: membership}
	return !known
}

// recordAssignment records the stream or consumer assignment in a meta group entry, if data is one.
func (g *group) recordAssignment(leader int, data []byte) {
	assignment, ok := decodeAssignment(data)
	if !ok {
		return
	}
	g.monitor.assets[assignment.group] = assignment.Asset
	if assignment.catchUpSubject != "" {
		g.monitor.groupBySyncSubject[assignment.catchUpSubject] = assignment.group
	}
	g.emit(Assignment, leader, g.monitor.group(leader, assignment.group).leader())
}

// changeMembership returns the membership after the addition or removal in p. Raft allows only one uncommitted
// membership change at a time.
func (g *group) changeMembership(sender int, current config, p entryPart, sent appendEntry) config {
	// Servers before 2.15 also change the membership outside the log, so the rule cannot be checked for them.
	if current.changeIndex > sent.commit && !g.monitor.hasPre215Server {
		g.reportNodeViolation(sender, TwoChanges, "changed the members in %s before the change in entry %d was committed",
			describe(sent.last()), current.changeIndex)
	}
	if !current.known() {
		return current
	}
	next := config{members: current.members | g.members(string(p.data)), previousMembers: current.members,
		changeIndex: sent.last().Index}
	if p.kind == partRemove {
		next.members &^= g.members(string(p.data))
	}
	next.size = next.members.size()
	next.formingSize = current.formingSize
	return next
}

// positionInLog returns the position of the entry at index in the log that ends with last. It returns false if the
// monitor has not seen all entries from there to last.
func (g *group) positionInLog(last position, index uint64) (position, bool) {
	for {
		e, known := g.entries[last]
		if !known || last.Index <= index {
			return last, known && last.Index == index
		}
		last = position{Term: e.previousTerm, Index: last.Index - 1}
	}
}

// logLacks reports whether the log that ends with last definitely does not contain p. It returns false if a gap
// prevents the monitor from knowing.
func (g *group) logLacks(last, p position) bool {
	found, known := g.positionInLog(last, p.Index)
	return last.Index < p.Index || known && found != p
}
