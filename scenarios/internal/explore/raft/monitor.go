// Package raft checks Raft's invariants on nats-server from the outside. It reconstructs the state of every Raft
// group from a simulated cluster's traffic, logs and files. A violation is a bug even if no client has noticed it.
//
//	routes and gateways ── Sent, OnBytesArrived ──┐           ┌── Violations, NotExamined
//	logs and disks ── OnLogLine, OnFileChange ────┼─ Monitor ─┼── OnMoment: when to inject a fault
//	files at the end ── InspectDisk ──────────────┘           └── States: what is new to a search
//
// A vote or an ack is a promise from the time it is sent, even if the network drops it. It counts towards a quorum
// only once it has arrived.
//
// The monitor reports only what it can be sure of. It skips a check when it has not seen the entries involved. It
// stops checking a group when Raft's assumptions no longer hold, for example because a fault has destroyed a
// node's log, and says so in [Monitor.NotExamined]. It cannot check encrypted or compressed routes, members behind a
// leaf connection, or membership before nats-server 2.15. It does not compare the files of a stream's replicas if
// they are encrypted, or behind the state that their node reports.
package raft

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/store"
)

// The codes of the invariants, as used in [Violation.Code].
const (
	TwoLeaders      = "two-leaders"            // two nodes led the same term
	TwoVotes        = "two-votes"              // a node voted for two candidates in one term
	TermWentBack    = "term-went-back"         // a node used a term below one that it had voted in
	NoMajority      = "elected-without-quorum" // a node led without a quorum of votes
	StaleVote       = "vote-for-stale-log"     // a node voted for a candidate that lacks a committed entry
	StaleLeader     = "leader-lacks-commit"    // a leader was elected without a committed entry
	EntriesDiffer   = "entries-differ"         // two different entries have the same term and index
	CommitLost      = "commit-lost"            // a node lost a committed entry that it had acked
	NoQuorum        = "commit-without-quorum"  // a leader committed an entry without a quorum of acks
	TwoChanges      = "two-membership-changes" // two uncommitted membership changes overlapped
	MembersDiffer   = "members-differ"         // a node's membership disagrees with its log
	ElectionStalled = "election-stalled"       // a healthy quorum repeatedly failed to elect a leader
)

// A Violation describes a violated Raft invariant.
type Violation struct {
	Code string
	Text string // one sentence
	Rule string // Text with the kind of group in place of the group's name
	// Group is the kind of group: "meta-group", "stream-group" or "consumer-group". Stored findings have these values.
	Group string
	// OnDisk says that a node's files show the violation. The same codes are also found in the traffic between nodes,
	// where they have other causes.
	OnDisk bool
}

// A Monitor tracks all Raft groups of a topology. It must see all traffic from the nodes' first start.
type Monitor struct {
	// OnMoment, if not nil, is called for each protocol event. [Monitor.Clone] does not copy it.
	OnMoment func(Moment)

	nodes []node // never changes

	clock              int                 // logical time: advances with each message and each new connection
	conns              map[[2]string]*conn // by source and destination address
	inboxes            map[string]inbox    // by subject
	groups             map[groupID]*group
	assets             map[string]Asset  // by group name
	groupBySyncSubject map[string]string // group names, by the subject of their stream's catch-up requests
	mayLoseState       nodeSet           // see [Monitor.AllowStateLoss]
	expectLeaders      bool              // see [Monitor.ExpectLeaders]
	hasPre215Server    bool              // a server is older than 2.15, and also changes membership outside the log
	whyUndecodable     string            // why the traffic cannot be decoded; "" if it can
	violations         []Violation
}

type node struct {
	name, peer string // peer is the Raft peer ID
	domain     string // each domain has its own meta group
}

type groupID struct{ domain, name string }

// An inbox is a reply subject on which a node expects responses. Responses do not name their group, so the
// monitor remembers which request each reply subject came from.
type inbox struct {
	kind  inboxKind
	group string
	owner int // the node that sent the request
}

type inboxKind uint8

const (
	voteInbox inboxKind = iota + 1
	ackInbox
	raftCatchUpInbox   // entries of a Raft catch-up
	streamCatchUpInbox // messages of a stream catch-up, which happens outside Raft
)

// New returns a monitor for nodes that have not started yet. It numbers them as the topology does.
func New(t cluster.Topology) *Monitor {
	m := &Monitor{conns: map[[2]string]*conn{}, inboxes: map[string]inbox{}, groups: map[groupID]*group{},
		assets: map[string]Asset{}, groupBySyncSubject: map[string]string{}}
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

// Clone returns an independent copy of m, for a run that branches from the current state.
func (m *Monitor) Clone() *Monitor {
	c := *m
	c.OnMoment = nil
	c.violations = slices.Clone(m.violations)
	c.inboxes = maps.Clone(m.inboxes)
	c.assets = maps.Clone(m.assets)
	c.groupBySyncSubject = maps.Clone(m.groupBySyncSubject)
	c.conns = maps.Clone(m.conns)
	c.groups = maps.Clone(m.groups)
	for key, old := range c.conns {
		c.conns[key] = old.clone()
	}
	for id, old := range c.groups {
		c.groups[id] = old.clone(&c)
	}
	return &c
}

// AllowStateLoss records that a fault may destroy the node's stored state. From then on, the node is not blamed for
// forgetting a vote or an entry.
func (m *Monitor) AllowStateLoss(node int) { m.mayLoseState = m.mayLoseState.with(node) }

// ExpectLeaders sets whether the nodes that can reach each other are free of faults from now on. If so, a
// quorum of them must elect a leader, whatever has happened to the other nodes.
func (m *Monitor) ExpectLeaders(expectLeaders bool) {
	m.expectLeaders = expectLeaders
	for _, g := range m.groups {
		g.failedElections = 0
	}
}

// OnLogLine processes a line of a node's log. Only the log reveals that an operator has overridden a group's
// quorum, after which Raft's guarantees no longer apply to that group.
func (m *Monitor) OnLogLine(node int, line string) {
	meta := m.group(node, MetaGroup)
	meta.emitDetail(LogLine, node, meta.leader(), line)
	if !strings.Contains(line, "] Evicted peers") && !strings.Contains(line, "] Unsafe quorum rescue") {
		return
	}
	for id, g := range m.groups {
		if strings.Contains(line, " - "+id.name+"]") {
			g.stopChecking("an operator overrode its quorum")
		}
	}
}

// Violations returns the first violation in each group.
func (m *Monitor) Violations() []Violation { return m.violations }

// NotExamined describes what the monitor could not check.
func (m *Monitor) NotExamined() (notes []string) {
	if m.whyUndecodable != "" {
		return []string{"Raft's rules: " + m.whyUndecodable}
	}
	if m.hasPre215Server {
		notes = append(notes, "Raft's rules for changes of membership: a server is older than 2.15")
	}
	for _, g := range m.groups {
		if g.uncheckedWhy != "" {
			notes = append(notes, "Raft's rules for a group after "+g.uncheckedWhy)
		}
	}
	slices.Sort(notes)
	return slices.Compact(notes)
}

// group returns the named group in the node's domain, creating it if necessary.
func (m *Monitor) group(node int, name string) *group {
	id := groupID{m.nodes[node].domain, name}
	if m.groups[id] == nil {
		m.groups[id] = newGroup(m, id)
	}
	return m.groups[id]
}

// sortedGroups returns the groups in a deterministic order.
func (m *Monitor) sortedGroups() []*group {
	return slices.SortedFunc(maps.Values(m.groups), func(a, b *group) int {
		return strings.Compare(a.name+a.domain, b.name+b.domain)
	})
}

// handle processes a message at the time when it is sent. For a vote or an ack it returns an inFlightReply, which the
// caller applies when the message arrives. Nodes also forward messages between clusters, so handle ignores a
// Raft message whose sender is not the peer that it names.
func (m *Monitor) handle(from, to int, msg message, at sendStamp) inFlightReply {
	box, isResponse := m.inboxes[msg.subject]
	m.handleRequest(from, to, msg, at)
	if !isResponse {
		return inFlightReply{}
	}
	return m.handleResponse(from, box, msg, at)
}

// handleRequest processes msg if its subject marks it as an AppendEntries, vote or stream catch-up request, and
// registers the inbox for the responses.
func (m *Monitor) handleRequest(from, to int, msg message, at sendStamp) {
	sender := m.nodes[from].peer
	if name, ok := strings.CutPrefix(msg.subject, "$NRG.AE."); ok {
		if a, ok := decodeAppend(msg.data); ok && a.leader == sender {
			m.inboxes[msg.reply] = inbox{kind: ackInbox, group: name, owner: from}
			m.group(from, name).onAppendEntries(from, a, at)
		}
	} else if name, ok := strings.CutPrefix(msg.subject, "$NRG.V."); ok {
		if v, ok := decodeVoteRequest(msg.data); ok && v.candidate == sender {
			m.inboxes[msg.reply] = inbox{kind: voteInbox, group: name, owner: from}
			m.group(from, name).onVoteRequest(from, v, at)
		}
	} else if name := m.groupBySyncSubject[msg.subject]; name != "" {
		m.inboxes[msg.reply] = inbox{kind: streamCatchUpInbox, group: name, owner: from}
		m.group(from, name).emit(StreamCatchUp, from, to)
	}
}

// handleResponse processes a message to a registered inbox.
func (m *Monitor) handleResponse(from int, box inbox, msg message, at sendStamp) inFlightReply {
	sender := m.nodes[from].peer
	g := m.group(box.owner, box.group)
	switch box.kind {
	case voteInbox:
		if v, ok := decodeVote(msg.data); ok && v.peer == sender {
			return g.onVoteSent(from, box.owner, v, at)
		}
	case ackInbox:
		a, ok := decodeAck(msg.data)
		if !ok || a.peer != sender {
			break
		}
		if a.success {
			return g.onAckSent(from, box.owner, a.last, at)
		}
		if msg.reply != "" { // a rejection with a reply subject asks for a catch-up
			m.inboxes[msg.reply] = inbox{kind: raftCatchUpInbox, group: box.group, owner: from}
			g.catchUpRequested(from, box.owner, a.last, at)
		}
	case raftCatchUpInbox:
		if a, ok := decodeAppend(msg.data); ok {
			g.catchUpSent(box.owner, from, a)
		}
	case streamCatchUpInbox:
		g.emit(StreamCatchUp, box.owner, from)
	}
	return inFlightReply{}
}

// formatNodes formats a set of nodes, as in "n1, n3".
func (m *Monitor) formatNodes(s nodeSet) string {
	var names []string
	for _, n := range s.nodes() {
		names = append(names, m.nodes[n].name)
	}
	if len(names) == 0 {
		return "no node"
	}
	return strings.Join(names, ", ")
}

// title describes a group for a violation's text.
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
