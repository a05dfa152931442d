package raft

// This file reconstructs the Raft logs and the membership from the entries that leaders send. A term and an
// index identify an entry, and each entry links to its predecessor. All logs of a group therefore form one
// tree, in which a log is the path back from its last entry, and diverged logs are branches.

import "slices"

// An entry is a Raft log entry, reduced to its checksum, its link to the previous entry, and the membership.
type entry struct {
	sum          uint32
	previousTerm uint64
	config       config // the membership once this entry is in the log
}

// A config is the membership of a group. The zero value means that the membership is unknown.
type config struct {
	members   set
	size      int    // the cluster size for quorums; exceeds the members while the meta group forms
	forming   int    // the configured size until the group first has that many members, then 0
	before    set    // the members before the last change
	changedAt uint64 // index of the last entry that added or removed a member
}

func (c config) known() bool    { return c.size > 0 }
func (c config) complete() bool { return c.known() && c.size == c.members.size() }

// quorum reports whether s is a majority. While some members are still unknown, any node counts.
func (c config) quorum(s set) bool {
	if c.complete() {
		s &= c.members
	}
	return s.size() > c.size/2
}

// elects reports whether the votes win an election. Adding a member to a forming group resets its size to the
// number of known members, but a candidate that has not applied that entry still uses the configured size.
func (c config) elects(votes set) bool {
	return c.quorum(votes) || c.forming > 0 && votes.size() > c.forming/2
}

// config returns the membership at the end of the newest leader's log.
func (g *group) config() config { return g.entries[g.leaderTerms[g.newest].last].config }

// nodeOf returns the node with a peer ID, or [Nobody].
func (g *group) nodeOf(peer string) int {
	return slices.IndexFunc(g.m.nodes, func(n node) bool { return n.peer == peer && n.domain == g.domain })
}

// members returns the nodes with the given peer IDs. It gives up on the group if an ID is unknown.
func (g *group) members(peers ...string) (s set) {
	for _, peer := range peers {
		n := g.nodeOf(peer)
		if n == Nobody {
			g.giveUp("it got a member behind a leaf connection, or one with an unknown name")
			continue
		}
		s = s.with(n)
	}
	return s
}

// record adds an entry to the tree, and reports whether it is new.
func (g *group) record(sender int, a appendEntry) bool {
	old, known := g.entries[a.last()]
	if known && (old.sum != a.sum || old.previousTerm != a.previous.Term) {
		g.blame(sender, EntriesDiffer, "sent an %s that differs from the one that was sent before", describe(a.last()))
	}
	if old.config.known() {
		return false
	}
	c := g.entries[a.previous].config
	for _, p := range a.parts {
		switch p.kind {
		case partMembers:
			peers, size := decodeMembers(p.data)
			c.members, c.size, c.forming = g.members(peers...), size, max(c.forming, size)
		case partAdd, partRemove:
			c = g.change(sender, c, p, a)
		case partNormal:
			if g.name == MetaGroup && !known {
				g.assign(sender, p.data)
			}
		}
		if c.members.size() >= c.forming {
			c.forming = 0
		}
	}
	g.entries[a.last()] = entry{a.sum, a.previous.Term, c}
	return !known
}

// assign records the stream or consumer assignment in a meta group entry, if data is one.
func (g *group) assign(leader int, data []byte) {
	a, ok := decodeAssignment(data)
	if !ok {
		return
	}
	if g.m.assets[a.group] = a.Asset; a.sync != "" {
		g.m.syncs[a.sync] = a.group
	}
	g.emit(Assignment, leader, g.m.group(leader, a.group).leader())
}

// change returns c after the addition or removal in p. Raft allows only one uncommitted membership change at a
// time.
func (g *group) change(sender int, c config, p part, a appendEntry) config {
	if c.changedAt > a.commit && !g.m.before215 {
		g.blame(sender, TwoChanges, "changed the members in %s before the change in entry %d was committed",
			describe(a.last()), c.changedAt)
	}
	if !c.known() {
		return c
	}
	next := config{members: c.members | g.members(string(p.data)), before: c.members, changedAt: a.last().Index}
	if p.kind == partRemove {
		next.members &^= g.members(string(p.data))
	}
	next.size, next.forming = next.members.size(), c.forming
	return next
}

// at returns the position of the entry at index in the log that ends with last. It returns false if the monitor
// has not seen all entries from there to last.
func (g *group) at(last position, index uint64) (position, bool) {
	for {
		e, known := g.entries[last]
		if !known || last.Index <= index {
			return last, known && last.Index == index
		}
		last = position{Term: e.previousTerm, Index: last.Index - 1}
	}
}

// lacks reports whether the log that ends with last definitely does not contain p. It returns false if a gap
// prevents the monitor from knowing.
func (g *group) lacks(last, p position) bool {
	found, known := g.at(last, p.Index)
	return last.Index < p.Index || known && found != p
}
