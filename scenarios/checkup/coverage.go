package checkup

import (
	"cmp"
	"slices"
)

// This file works out how much of the cluster a snapshot covers, so that a cluster that answers
// only in part is never reported as healthy. The expected numbers come from what the responding
// servers say about the others: routes, gateways, leaf node connections, the meta group's peers and
// JetStream's totals. Whatever is expected but absent is recorded in the snapshot's gaps.
//
// A snapshot is what the cluster reported at one moment. It has two kinds of gap: s.recordMissing makes the report
// incomplete, and s.recordSkipped does not.
//
// A server that did not respond shows in up to three ways, which overlap:
//
//	a responding server is connected to it   s.SilentServers    by name, or by ID for a gateway
//	it is a member of a meta group           absentMetaPeers    by name, or only in the group's size
//	its monitoring URL did not answer        s.FailedURLs       by URL

// nameAndIDSet returns the set of the nodes' names and IDs. The set includes "", so that a
// neighbour without a name is never waited for or reported as silent.
func nameAndIDSet(nodes []node) map[string]bool {
	set := map[string]bool{"": true}
	for i := range nodes {
		set[nodes[i].ID], set[nodes[i].Name] = true, true
	}
	return set
}

// silentNeighbours returns the servers that nodes are connected to but that are not in nodes, by
// name if it is known and otherwise by ID. Gateway connections reveal only IDs. A leaf node counts
// only if the request went to every server (askedAll), not just to a list of monitoring URLs, and the
// leaf node is connected in the system account. Only then has it received the request.
func silentNeighbours(nodes []node, askedAll bool) (silent []string) {
	known := nameAndIDSet(nodes)
	neighbours := map[string]string{} // display names by ID; a leaf node has its name as the key
	for i := range nodes {
		n := &nodes[i]
		for _, r := range n.Routes {
			neighbours[r.RemoteID] = cmp.Or(r.Remote, neighbours[r.RemoteID])
		}
		for _, cluster := range n.gatewayClusters() {
			for _, g := range append([]gateway{n.Gateways.Out[cluster]}, n.Gateways.In[cluster]...) {
				id := g.Connection.RemoteID
				neighbours[id] = cmp.Or(neighbours[id], id)
			}
		}
		for _, l := range n.Leaves {
			if askedAll && l.Account == n.System {
				neighbours[l.Remote] = ""
			}
		}
	}
	for id, name := range neighbours {
		if !known[id] {
			silent = append(silent, cmp.Or(name, id))
		}
	}
	return sortedUnique(silent)
}

// computeCoverage counts the examined and the expected servers, accounts, streams and consumers. It
// records those that were not examined in the snapshot's gaps.
func (s *snapshot) computeCoverage() Coverage {
	// s.unread counts the items that are known only by their number.
	c := Coverage{
		Servers:   s.countServers(),
		Accounts:  Count{Examined: len(s.Accounts), Expected: len(s.Accounts) + s.unread.accounts},
		Streams:   Count{Expected: len(s.Streams) + s.unread.streams},
		Consumers: Count{Expected: s.unread.consumers},
	}
	for i := range s.Streams {
		st := &s.Streams[i]
		if isPlaceholderGroup(st.Group) {
			s.recordMissing("the stream "+s.label(st), "none of its servers responded")
		} else {
			c.Streams.Examined++
		}
		s.countConsumers(st, &c.Consumers)
	}
	for _, o := range s.Offline {
		s.recordMissing("the "+o.String(), "it is offline")
		if o.Consumer == "" {
			c.Streams.Expected++
		} else {
			c.Consumers.Expected++
		}
	}
	// If a server's replicas could not be read, its totals are still a lower bound.
	for i := range s.Nodes {
		if n := &s.Nodes[i]; n.JS != nil && n.Failed["jsz"] != nil {
			c.Accounts.Expected = max(c.Accounts.Expected, n.JS.Accounts)
			c.Streams.Expected = max(c.Streams.Expected, n.JS.Streams)
			c.Consumers.Expected = max(c.Consumers.Expected, n.JS.Consumers)
		}
	}
	return c
}

// countConsumers adds the stream's consumers to n. In a responsive stream, an unresponsive consumer
// counts only if it was also unresponsive in the previous snapshot, because consumer lists also
// name consumers that are just being created or deleted.
func (s *snapshot) countConsumers(st *stream, n *Count) {
	was := cmp.Or(s.before.find(st.key()), st) // without an earlier state, use the current one
	for _, c := range st.Consumers {
		at, known := slices.BinarySearchFunc(was.Consumers, c, compareConsumers)
		switch {
		case !isPlaceholderGroup(c.Group):
			n.Examined++
		case isPlaceholderGroup(st.Group): // expected, but the whole stream is already recorded as missing
		case known && isPlaceholderGroup(was.Consumers[at].Group):
			s.recordMissing("the consumer "+c.Name+" of "+s.label(st), "none of its servers responded")
		default:
			continue
		}
		n.Expected++
	}
}

// streamReporters returns the number of servers and accounts that have reported their streams.
func (s *snapshot) streamReporters() (n int) {
	for i := range s.Nodes {
		if s.Nodes[i].Failed["jsz"] == nil {
			n++
		}
	}
	for i := range s.Accounts {
		if s.Accounts[i].streamsListed {
			n++
		}
	}
	return n
}

// isPlaceholderGroup reports whether g is the empty placeholder group of a stream or consumer that was listed
// by name, but for which no server responded.
func isPlaceholderGroup(g *raftGroup) bool {
	return g != nil && g.Name == "" && g.Leader == "" && len(g.Peers) == 0
}

// endpointTopics says, for use in the report, what each monitoring endpoint describes.
var endpointTopics = map[string]string{
	"jsz": "streams", "routez": "routes", "gatewayz": "gateways", "leafz": "leaf nodes", "healthz": "health",
}

// countServers counts the servers and records their failed endpoints. A server whose jsz request
// failed does not count as examined.
func (s *snapshot) countServers() Count {
	known := nameAndIDSet(s.Nodes)
	c := Count{Examined: len(s.Nodes), Expected: len(s.Nodes) + s.countAbsentServers() + s.countReplicaHosts()}
	for i := range s.Nodes {
		n := &s.Nodes[i]
		if n.Failed["jsz"] != nil {
			c.Examined--
		}
		for endpoint, err := range n.Failed {
			s.recordMissing("the "+endpointTopics[endpoint]+" of "+shortName(n.Name), err.Error())
		}
		for _, l := range n.Leaves {
			if !known[l.Remote] && !slices.Contains(s.SilentServers, l.Remote) {
				s.recordSkipped("the server "+shortName(l.Remote),
					"a leaf node connection in the system account, or that server's URL in --monitor")
			}
		}
	}
	return c
}

// countReplicaHosts counts, and records as skipped, the servers that an account user knows only as
// members of its streams' Raft groups.
func (s *snapshot) countReplicaHosts() (n int) {
	if s.Access == serversAccess {
		return 0
	}
	known := nameAndIDSet(s.Nodes)
	for i := range s.Streams {
		for _, name := range s.Streams[i].Group.members() {
			if !known[name] {
				known[name] = true
				n++
				s.recordSkipped("the server "+shortName(name), s.howToGetAccess(serversAccess))
			}
		}
	}
	return n
}

// countAbsentServers records as missing the servers that should have responded, and returns a lower
// bound on their number. The exact number is unknown, because a monitoring URL, a server ID and a
// server name may all refer to the same server.
func (s *snapshot) countAbsentServers() int {
	why := "no answer"
	if !s.askedAll {
		why = "no answer at any --monitor URL"
	}
	absent, atLeast := s.absentMetaPeers()
	if atLeast > 0 && slices.ContainsFunc(s.Accounts, func(a account) bool { return !a.streamsListed }) {
		s.recordMissing("streams and consumers that exist only on the missing servers",
			"only a user in their account can list them")
	}
	// Members that are known only from the group's size get a line, unless they may be among the silent servers.
	if nameless := atLeast - len(absent); nameless > len(s.SilentServers) {
		s.recordMissing(count(nameless, "member", "members")+" of the meta group", why)
	}
	var bareIDs []string
	for _, name := range s.SilentServers {
		if len(name) == serverIDLength {
			bareIDs = append(bareIDs, name)
		} else {
			absent = append(absent, name)
		}
	}
	// List the bare IDs only if the names cannot account for all silent servers. Otherwise one
	// server could appear twice, by name and by ID.
	absent = sortedUnique(absent)
	if len(s.SilentServers) > len(absent) {
		atLeast = max(atLeast, len(s.SilentServers))
		absent = append(absent, bareIDs...)
	} else {
		atLeast = max(atLeast, len(absent))
	}
	for _, name := range absent {
		s.recordMissing("the server "+shortName(name), why)
	}
	for _, urlAndError := range s.FailedURLs {
		s.recordMissing("a monitoring port", urlAndError)
	}
	return max(atLeast, len(s.FailedURLs))
}

// serverIDLength is the length of a server ID, which is a public NKey.
const serverIDLength = 56

// absentMetaPeers returns the names of the meta group members that did not respond, and their
// number. The number can exceed the names when a group has no responding leader, because it is then
// derived from the group's size.
func (s *snapshot) absentMetaPeers() (absent []string, total int) {
	for _, members := range s.metaGroups() {
		reporter, hasLeader := leaderOf(members)
		if !hasLeader {
			reporter = members[0]
		}
		present := nameAndIDSet(members) // per group, because another meta group may use the same names
		absentBefore := len(absent)
		absentBySize := reporter.JS.Meta.Size - len(members)
		for _, name := range sortedUnique(reporter.metaMembers()) {
			if present[name] {
				continue
			}
			at := slices.IndexFunc(s.Nodes, func(n node) bool { return n.Name == name && n.JS == nil })
			if at < 0 {
				absent = append(absent, name)
				continue
			}
			absentBySize-- // the server responded, but without JetStream data
			if s.Nodes[at].Failed["jsz"] == nil {
				s.recordMissing("the streams of "+name, "the server is a meta group member, but has JetStream disabled")
			}
		}
		// A leader names all of its peers. In older releases, a follower reports only the group's size.
		if hasLeader {
			absentBySize = 0
		}
		total += max(len(absent)-absentBefore, absentBySize)
	}
	return absent, total
}
