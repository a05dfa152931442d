// Package raft follows the Raft groups of nats-server from outside, and checks Raft's own rules. A
// broken rule is a bug even if no client was harmed yet.
//
//	routes and gateways ── Sent, Arrived ──┐           ┌── Violations, NotExamined
//	logs and disks ── Logged, Changed ─────┼─ Monitor ─┼── OnMoment: when to inject a fault
//	files at the end ── Inspect ───────────┘           └── States: what is new to a search
//
// A node is bound by a message when it sends it. A vote or an acknowledgement counts for a quorum
// only when it has arrived.
package raft

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/store"
)

// Codes of the rules.
const (
	TwoLeaders      = "two-leaders"
	TwoVotes        = "two-votes"
	TermWentBack    = "term-went-back"
	NoMajority      = "elected-without-quorum"
	StaleVote       = "vote-for-stale-log"
	StaleLeader     = "leader-lacks-commit"
	EntriesDiffer   = "entries-differ"
	CommitLost      = "commit-lost"
	NoQuorum        = "commit-without-quorum"
	TwoChanges      = "two-membership-changes"
	MembersDiffer   = "members-differ"
	ElectionStalled = "election-stalled"
)

// A Violation is a broken rule.
type Violation struct {
	Code string
	Text string // one sentence
	Rule string // the same with the kind of group in place of its name
}

// A Monitor follows all groups of a topology. It must see the traffic from the first start on.
type Monitor struct {
	// OnMoment is called when a group takes a step of the protocol. A clone does not keep it.
	OnMoment func(Moment)

	nodes []node // never changes

	clock      int // counts messages and connections
	conns      map[[2]string]*conn
	inboxes    map[string]inbox
	groups     map[groupID]*group
	assets     map[string]Asset  // by group
	syncs      map[string]string // groups, by the subject on which their streams catch up
	distrusted set
	calm       bool   // see [Monitor.ExpectLeaders]
	lax        bool   // a server is older than 2.15: it also changes members outside the log
	blind      string // why the traffic cannot be read
	violations []Violation
}

type node struct {
	name, peer string
	domain     string // each has a meta group of its own
}

type groupID struct{ domain, name string }

// An inbox is a subject on which a node expects answers.
type inbox struct {
	kind  inboxKind
	group string
	owner int
}

type inboxKind uint8

const (
	forVotes inboxKind = iota + 1
	forAcks
	forEntries  // of a catch-up
	forMessages // of a stream that catches up outside of Raft
)

// New returns a monitor for nodes that have not started yet. It numbers them as the topology does.
func New(t cluster.Topology) *Monitor {
	m := &Monitor{conns: map[[2]string]*conn{}, inboxes: map[string]inbox{}, groups: map[groupID]*group{},
		assets: map[string]Asset{}, syncs: map[string]string{}}
	for _, site := range t.Clusters {
		for _, id := range site.IDs() {
			n := node{name: string(id), peer: store.PeerID(string(id))}
			if site.LeafOf != "" {
				n.domain = site.Name
			}
			m.nodes = append(m.nodes, n)
		}
	}
	return m
}

// Clone returns a monitor for another run that continues from here.
func (m *Monitor) Clone() *Monitor {
	c := *m
	c.OnMoment, c.violations = nil, slices.Clone(m.violations)
	c.inboxes, c.assets, c.syncs = maps.Clone(m.inboxes), maps.Clone(m.assets), maps.Clone(m.syncs)
	c.conns, c.groups = maps.Clone(m.conns), maps.Clone(m.groups)
	for key, old := range c.conns {
		c.conns[key] = old.clone()
	}
	for id, old := range c.groups {
		c.groups[id] = old.clone(&c)
	}
	return &c
}

// Distrust tells that a fault may take from a node what it has stored. The node is then not blamed
// for what it forgets.
func (m *Monitor) Distrust(node int) { m.distrusted = m.distrusted.with(node) }

// ExpectLeaders tells whether the nodes that answer each other are free of faults from now on. A
// quorum of them must then elect a leader, whatever has become of the others.
func (m *Monitor) ExpectLeaders(calm bool) {
	m.calm = calm
	for _, g := range m.groups {
		g.failedElections = 0
	}
}

// Logged takes a line of a node's log. An operator may override the quorum, which only the log
// tells.
func (m *Monitor) Logged(node int, line string) {
	meta := m.group(node, MetaGroup)
	meta.tellDetail(LogLine, node, meta.leader(), line)
	if !strings.Contains(line, "] Evicted peers") && !strings.Contains(line, "] Unsafe quorum rescue") {
		return
	}
	for id, g := range m.groups {
		if strings.Contains(line, " - "+id.name+"]") {
			g.giveUp("an operator overrode its quorum")
		}
	}
}

// Violations returns the first broken rule of each group.
func (m *Monitor) Violations() []Violation { return m.violations }

// NotExamined says what the monitor could not judge.
func (m *Monitor) NotExamined() (notes []string) {
	if m.blind != "" {
		return []string{"Raft's rules: " + m.blind}
	}
	if m.lax {
		notes = append(notes, "Raft's rules for changes of membership: a server is older than 2.15")
	}
	for _, g := range m.groups {
		if g.excuse != "" {
			notes = append(notes, "Raft's rules for a group after "+g.excuse)
		}
	}
	slices.Sort(notes)
	return slices.Compact(notes)
}

// group returns a node's group with that name.
func (m *Monitor) group(node int, name string) *group {
	id := groupID{m.nodes[node].domain, name}
	if m.groups[id] == nil {
		m.groups[id] = newGroup(m, id)
	}
	return m.groups[id]
}

// sortedGroups has the same order in every run.
func (m *Monitor) sortedGroups() []*group {
	return slices.SortedFunc(maps.Values(m.groups), func(a, b *group) int {
		return strings.Compare(a.name+a.domain, b.name+b.domain)
	})
}

// handle takes a message that a node has sent. A node also forwards messages of other clusters, so
// the sender must be the peer that the message names.
func (m *Monitor) handle(from, to int, msg message, at stamp) (r receipt) {
	own := func(peer string) bool { return peer == m.nodes[from].peer }
	box := m.inboxes[msg.subject]
	if name, ok := strings.CutPrefix(msg.subject, "$NRG.AE."); ok {
		if a, ok := decodeAppend(msg.data); ok && own(a.leader) {
			m.inboxes[msg.reply] = inbox{forAcks, name, from}
			m.group(from, name).appended(from, a, at)
		}
	} else if name, ok := strings.CutPrefix(msg.subject, "$NRG.V."); ok {
		if v, ok := decodeVoteRequest(msg.data); ok && own(v.candidate) {
			m.inboxes[msg.reply] = inbox{forVotes, name, from}
			m.group(from, name).campaigned(from, v, at)
		}
	} else if name := m.syncs[msg.subject]; name != "" {
		m.inboxes[msg.reply] = inbox{forMessages, name, from}
		m.group(from, name).tell(StreamCatchUp, from, to)
	}
	if box.kind == 0 {
		return r
	}
	switch g := m.group(box.owner, box.group); box.kind {
	case forVotes:
		if v, ok := decodeVote(msg.data); ok && own(v.peer) {
			return g.voted(from, box.owner, v, at)
		}
	case forAcks:
		if a, ok := decodeAck(msg.data); ok && own(a.peer) && a.success {
			return g.acknowledged(from, box.owner, a.last, at)
		} else if ok && own(a.peer) && msg.reply != "" {
			m.inboxes[msg.reply] = inbox{forEntries, box.group, from}
			g.fellBehind(from, box.owner, a.last, at)
		}
	case forEntries:
		if a, ok := decodeAppend(msg.data); ok {
			g.caughtUp(box.owner, from, a)
		}
	case forMessages:
		g.tell(StreamCatchUp, box.owner, from)
	}
	return r
}

// list names some nodes: "n1, n3".
func (m *Monitor) list(s set) string {
	var names []string
	for _, n := range s.nodes() {
		names = append(names, m.nodes[n].name)
	}
	if len(names) == 0 {
		return "no node"
	}
	return strings.Join(names, ", ")
}

// title names a group for a reader.
func (m *Monitor) title(name string) string {
	switch a := m.assets[name]; {
	case name == MetaGroup:
		return "the meta group"
	case a.Consumer != "":
		return fmt.Sprintf("the group %s of consumer %s > %s", name, a.Stream, a.Consumer)
	case a.Stream != "":
		return fmt.Sprintf("the group %s of stream %s", name, a.Stream)
	}
	return "the group " + name
}
